/**
 * The UDP side of weir's DNS proxy, which enforces "DNS rules": egress rules with DNS names, such as
 * `weir.egress=example.com`.
 *
 * weir's eBPF programs redirect all UDP queries of a container with such rules here, whatever server they are for. A
 * query is forwarded to that server if the rules allow its name, and refused otherwise. Queries to a network's gateway
 * also arrive here, and are passed to the container's own `ContainerDns`.
 *
 * A container accepts a response only from the address to which it has sent the query. So the proxy binds sockets to
 * the address of each server, and replies from these.
 */
import { monotonicClock, UDP } from '../../../base/core/index.ts';
import type { Datagrams } from '../../../base/kernel/index.ts';
import type { BlockedQueries } from '../blocked/refusals.ts';
import type { ContainerDns } from './container.ts';
import { HEADER } from './message.ts';
import { type NameRules, orIgnore, type QueryEnds, whenPrepared } from './name-rules.ts';
import { handleQuery } from './query.ts';
import type { Relay } from './relay.ts';
import { Upstreams, type UpstreamsOptions } from './upstreams.ts';

/** Limits the sockets for servers. */
const MAX_SERVERS = 64;
/**
 * The limit of new server addresses from which one container gets refusals, per second. A refusal is sent from the
 * server's address, opening a socket for that takes time, and a container can send queries to any number of addresses.
 */
const MAX_REFUSING = 20;
const SECOND = 1000;

interface Client {
  address: string;
  port: number;
}

export interface DatagramOptions extends Pick<UpstreamsOptions, 'open'> {
  /** Opens sockets that receive the queries to a server, and from which its answers are sent. May throw. */
  listen: (server: string) => Datagrams[];
  /** Port of the servers. */
  port: number;
  /** Returns the address to which a query was sent, if it has arrived at a socket that is not bound to one server. */
  serverOf: (client: Client) => string | undefined;
  /** Returns a promise if a query has to wait until `rulesOf` and `gatewayOf` are up to date. */
  prepare?: (client: string, server: string) => Promise<unknown> | undefined;
  /** Returns undefined for a container without DNS rules, whose queries go to `relay`. */
  rulesOf: (client: string, server: string) => NameRules | undefined;
  /** It is closed with this object. */
  relay?: Relay;
  blockedNames?: Pick<BlockedQueries, 'filter' | 'refuse'>;
  /** Returns the object that answers the query if `server` is the container's gateway, else undefined. */
  gatewayOf?: (client: string, server: string) => Pick<ContainerDns, 'handleDatagram'> | undefined;
  /** Called with each response of a server before the container gets it. */
  onResponse?: (response: Buffer, ends: QueryEnds) => void;
}

export class DatagramProxy {
  readonly #options: DatagramOptions;
  /** The sockets that receive queries to any server. */
  readonly #wildcardSockets: Datagrams[] = [];
  /** The sockets that are bound to the address of one server, by that address. */
  readonly #servers = new Map<string, Datagrams[]>();
  /**
   * Servers to which no allowed query was sent. They are closed first, because a container can send queries to any
   * address.
   */
  readonly #onlyRefused = new Set<string>();
  readonly #upstreams: Upstreams;
  /** For each container, the number of new server addresses that it needed a refusal from in the current second. */
  readonly #refusalCounts = new Map<string, number>();
  #second = 0;

  constructor(options: DatagramOptions) {
    this.#options = options;
    this.#upstreams = new Upstreams(options);
  }

  /** Receives queries to all servers on this socket. */
  serve(socket: Datagrams): void {
    this.#wildcardSockets.push(socket);
    socket.on('message', (query, client) => {
      orIgnore(() => {
        const server = this.#options.serverOf(client);
        if (server !== undefined) this.handle(query, client, server);
      });
    });
  }

  close(): void {
    for (const socket of [...this.#wildcardSockets.splice(0), ...[...this.#servers.values()].flat()])
      socket.close();
    this.#servers.clear();
    this.#onlyRefused.clear();
    this.#upstreams.close();
    this.#options.relay?.close();
  }

  /** Answers or forwards a query. */
  handle(query: Buffer, client: Client, server: string): void {
    if (query.length < HEADER || client.port === 0) return;
    whenPrepared(this.#options.prepare?.(client.address, server), () => this.#handle(query, client, server));
  }

  #handle(query: Buffer, client: Client, server: string): void {
    const reply = (response: Buffer): void => this.#reply(response, client, server);
    const gateway = this.#options.gatewayOf?.(client.address, server);
    if (gateway !== undefined) {
      this.#use(server);
      gateway.handleDatagram(query, client.port, reply);
      return;
    }
    const rules = this.#options.rulesOf(client.address, server);
    const ends: QueryEnds = {
      client: { address: client.address, port: client.port },
      server: { address: server, port: this.#options.port },
      protocol: UDP,
    };
    const refusal =
      this.#options.blockedNames?.refuse(query, ends) ??
      handleQuery(query, {
        client: { port: client.port, protocol: UDP },
        routes: () => (rules === undefined ? [] : [{ rules }]),
      });
    if (Buffer.isBuffer(refusal)) {
      if (this.#servers.has(server) || this.#mayRefuse(client.address)) reply(refusal);
      return;
    }
    this.#use(server);
    const filter = (response: Buffer): Buffer =>
      this.#options.blockedNames?.filter(response, ends) ?? response;
    if (rules === undefined) {
      this.#options.relay?.send(query, ends, (response) => reply(filter(response)));
      return;
    }
    const pass = (response: Buffer): void => {
      this.#options.onResponse?.(response, ends);
      reply(filter(response));
    };
    this.#upstreams.send(query, { client: client.address, server, rules, reply: pass });
  }

  /** Opens the sockets of a server that gets an allowed query, and keeps them from being closed first. */
  #use(server: string): void {
    this.#socketOf(server);
    this.#onlyRefused.delete(server);
  }

  /** Counts a refusal that needs a new socket, and returns whether the container is within `MAX_REFUSING`. */
  #mayRefuse(client: string): boolean {
    const second = Math.floor(monotonicClock.now() / SECOND);
    if (second !== this.#second) this.#refusalCounts.clear();
    this.#second = second;
    const count = (this.#refusalCounts.get(client) ?? 0) + 1;
    this.#refusalCounts.set(client, count);
    return count <= MAX_REFUSING;
  }

  #reply(response: Buffer, { address, port }: Client, server: string): void {
    this.#socketOf(server)?.send(response, port, address);
  }

  /** Returns a socket that sends the answers of a server. Opens the sockets of this server if there are none. */
  #socketOf(server: string): Datagrams | undefined {
    const known = this.#servers.get(server);
    if (known !== undefined) return known[0];
    if (this.#servers.size >= MAX_SERVERS)
      this.#closeServer([...this.#onlyRefused, ...this.#servers.keys()][0]!);
    try {
      const sockets = this.#options.listen(server);
      this.#servers.set(server, sockets);
      this.#onlyRefused.add(server);
      for (const socket of sockets)
        socket.on('message', (query, client) => orIgnore(() => this.handle(query, client, server)));
      return sockets[0];
    } catch {
      return undefined; // The client will repeat its query.
    }
  }

  #closeServer(server: string): void {
    for (const socket of this.#servers.get(server) ?? []) socket.close();
    this.#servers.delete(server);
    this.#onlyRefused.delete(server);
  }
}
