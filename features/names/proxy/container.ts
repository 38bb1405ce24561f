/**
 * Answers the DNS queries of one container in place of Docker's DNS server, or at its gateway. Queries for names of services and of
 * containers on other hosts are answered here, all others are sent to one of several servers.
 */
import type { Socket as Datagrams } from 'node:dgram';
import type { Server, Socket } from 'node:net';
import { resetIfAborted } from '../../../base/kernel/index.ts';
import { answerQuery, answerWithAll, type Resolve } from './answer.ts';
import { HEADER, isFailure, parseQuestion, refusalResponse } from './message.ts';
import {
  type ClientPort,
  type NameRules,
  orIgnore,
  passes,
  reportAndDeliver,
  UNRESTRICTED,
} from './name-rules.ts';
import { answerItself, handleQuery, preferAllowing } from './query.ts';
import { MessageSplitter, PREFIX, send, withLength } from './stream.ts';
import { Upstreams } from './upstreams.ts';

/** Limits the connections of one container. */
const MAX_CLIENTS = 512;
/** Limits the connections to servers for one container. Further queries wait. */
const MAX_SERVERS = 64;
const MAX_WAITING = 4096;
/** Limits the queries that wait for the labels of the container. Older ones get no answer. */
const MAX_HELD = 64;
/** As servers do for idle connections (RFC 7766). */
const IDLE_MS = 30_000;
/** Time after which the next server gets a query too. Clients wait for five seconds. */
const PATIENCE_MS = 2000;
const PROTOCOL = { TCP: 6, UDP: 17 } as const;

/** A server that can answer a query, and the rules for its answer. */
export interface Route {
  server: string;
  rules: NameRules;
}

export interface ContainerDnsOptions {
  /** Receive the container's queries. They are closed with this object. */
  sockets?: { datagrams?: Datagrams | undefined; server: Server };
  /** Whether Docker itself resolves a name for the container. */
  isOfDocker?: (name: string) => boolean;
  /** Whether Docker may resolve further names without a dot, as those of a swarm. */
  hasUnknownNames?: () => boolean;
  resolve: Resolve;
  /** Returns the addresses of all containers with a name if other hosts have some of them, null if it does not exist, else undefined. */
  replicasOf?: (name: string) => readonly string[] | null | undefined;
  /**
   * Whether Docker forwards queries through the container's device. It gets all but those for replicas then, and the
   * datapath answers, limits and reports what it forwards.
   */
  isForwardedInside?: () => boolean;
  /** Whether the labels of the container are unknown. Queries that no rule allows wait for `resume` then. */
  isWaiting?: () => boolean;
  /** Docker's DNS server, and the port of all servers. Without Docker and without routes, no other name exists. */
  docker?: string;
  port: number;
  /** Returns the servers for names that the container's DNS rules allow; none if it has no rules. Takes an IANA number. */
  routesOf: (protocol: number) => readonly Route[];
  /** Open a socket for queries to Docker's server, and a connection to either. They throw if the container has ended. */
  openDatagrams?: () => Datagrams;
  connect: (server: string) => Socket;
  /** Called once for each answered query that is not refused, before the container gets the response. */
  onResponse?: (response: Buffer, client: Client) => void;
}

interface Client extends ClientPort {
  protocol: 6 | 17;
}

/** Makes a connection to a server fail, so that the next one is asked. */
const NO_ANSWER = new Error('the server has not answered');

export class ContainerDns {
  readonly #options: ContainerDnsOptions;
  /** Connections of the container, with the number of queries that wait for a server. */
  readonly #clients = new Map<Socket, number>();
  /** Connections to servers. */
  readonly #servers = new Set<Socket>();
  /** Send the queries that wait for a connection to a server. */
  readonly #waiting: (() => void)[] = [];
  /** Handle the queries that wait for the labels of the container. */
  readonly #held: (() => void)[] = [];
  readonly #upstreams: Upstreams;
  #isClosed = false;

  constructor(options: ContainerDnsOptions) {
    this.#options = options;
    const { docker, openDatagrams, port, sockets } = options;
    const open = (server: string): Datagrams | undefined =>
      server === docker ? openDatagrams?.() : undefined;
    this.#upstreams = new Upstreams({ port, open });
    if (sockets === undefined) return;
    const { datagrams, server } = sockets;
    datagrams?.on('message', (query, client) => this.receive(query, client));
    server.on('connection', (socket) => this.accept(socket)).maxConnections = MAX_CLIENTS;
    server.on('error', () => {}); // a connection was not accepted, for example without free descriptors
  }

  /** Ends all connections. Docker's DNS server gets the next queries. */
  close(): void {
    const { sockets } = this.#options;
    this.#isClosed = true;
    sockets?.datagrams?.close();
    sockets?.server.close();
    this.#upstreams.close();
    for (const socket of [...this.#clients.keys(), ...this.#servers]) socket.destroy();
  }

  /** Handles the queries that have waited for the labels of the container, if these are known now. */
  resume(): void {
    if (this.#options.isWaiting?.() !== true) for (const handle of this.#held.splice(0)) orIgnore(handle);
  }

  #hold(handle: () => void): void {
    if (this.#held.push(handle) > MAX_HELD) this.#held.shift();
  }

  /** Handles a query for the UDP socket of this object. */
  receive(query: Buffer, { address, port }: { address: string; port: number }): void {
    const { datagrams } = this.#options.sockets ?? {};
    const reply = (response: Buffer): void => datagrams?.send(response, port, address, () => {});
    if (port !== 0) orIgnore(() => this.handleDatagram(query, port, reply));
  }

  /** Handles a query from a port of the container. */
  handleDatagram(query: Buffer, port: number, reply: (response: Buffer) => void): void {
    if (query.length < HEADER) return;
    const client = { port, protocol: PROTOCOL.UDP };
    const result = this.#route(query, client);
    let isAnswered = false;
    // a slow server may answer after the next one
    const pass = (response: Buffer): void => {
      if (!isAnswered) this.#reportForwarded(response, client);
      isAnswered = true;
      reply(response);
    };
    if (result === undefined) this.#hold(() => this.handleDatagram(query, port, reply));
    else if (Buffer.isBuffer(result)) reply(result);
    else this.#ask(query, result, pass);
  }

  /** Sends a query to the first server, and to the next one if that does not answer or cannot, as Docker does. */
  #ask(query: Buffer, [route, ...others]: readonly Route[], reply: (response: Buffer) => void): void {
    if (route === undefined || this.#isClosed) return;
    const hasNext = others.length > 0;
    let isNextAsked = false;
    const next = (): void => {
      clearTimeout(timer);
      if (!isNextAsked) this.#ask(query, others, reply);
      isNextAsked = true;
    };
    const timer = hasNext ? setTimeout(next, PATIENCE_MS).unref() : undefined;
    const onResponse = (response: Buffer): void => {
      if (hasNext && isFailure(response)) {
        next();
        return;
      }
      clearTimeout(timer);
      reply(response);
    };
    this.#upstreams.send(query, { ...route, client: '', reply: onResponse });
  }

  /** Returns the response to a query, or the servers that can answer it, in this order; undefined if it has to wait. */
  #route(query: Buffer, client: Client): Buffer | readonly Route[] | undefined {
    const { docker, resolve, routesOf } = this.#options;
    const toDocker = docker === undefined ? undefined : [{ server: docker, rules: UNRESTRICTED }];
    const name = parseQuestion(query)?.name ?? '';
    const onResponse = (response: Buffer): void => this.#options.onResponse?.(response, client);
    if (this.#mustWait(name, client)) return undefined;
    const ofReplicas = this.#answerReplicas(query, name, client);
    if (ofReplicas !== undefined) {
      onResponse(ofReplicas);
      return ofReplicas;
    }
    if (toDocker !== undefined && this.#isForDocker(name)) return toDocker;
    const routes = (): readonly Route[] => {
      const all = routesOf(client.protocol);
      const isForDocker = toDocker !== undefined && this.#mayBeOfDocker(name);
      return isForDocker ? all.filter(({ rules }) => rules.isAllowed(name)) : all;
    };
    const result = handleQuery(query, { client, resolve, onResponse, routes });
    if (Buffer.isBuffer(result) || result.length > 0) return result;
    return toDocker ?? refusalResponse(query, parseQuestion(query)?.end, 'nameError');
  }

  /** Whether Docker gets a name that no rule allows. If it does not know it, the host's server and the root servers see it. */
  #mayBeOfDocker(name: string): boolean {
    return /^[^.]+$/.test(name) && this.#options.hasUnknownNames?.() === true;
  }

  #isForDocker(name: string): boolean {
    return this.#options.isForwardedInside?.() === true || this.#options.isOfDocker?.(name) === true;
  }

  #answerReplicas(query: Buffer, name: string, client: Client): Buffer | undefined {
    const addresses = this.#options.replicasOf?.(name);
    if (addresses === null) return answerQuery(query, () => null);
    return addresses && answerWithAll(query, addresses, client.protocol === PROTOCOL.UDP);
  }

  #reportForwarded(response: Buffer, client: Client): void {
    if (this.#options.isForwardedInside?.() !== true) this.#options.onResponse?.(response, client);
  }

  /** Not even Docker gets a query without labels and without a rule, because it forwards what it does not know. */
  #mustWait(name: string, client: ClientPort): boolean {
    if (this.#options.isWaiting?.() !== true) return false;
    const [route] = preferAllowing(this.#options.routesOf(client.protocol), name);
    return route === undefined || !passes(name, route.rules, client);
  }

  /** Serves a connection of the container. */
  accept(client: Socket): void {
    const queries = new MessageSplitter();
    this.#clients.set(client, 0);
    resetIfAborted(client);
    client
      .on('error', () => {})
      .on('close', () => this.#clients.delete(client))
      .on('end', () => this.#await(client, 0))
      .setTimeout(IDLE_MS, () => client.destroy())
      .on('data', (bytes: Buffer) => {
        try {
          for (const message of queries.add(bytes)) this.#handleMessage(message, client);
        } catch {
          client.destroy();
        }
      });
  }

  #handleMessage(message: Buffer, client: Socket): void {
    const query = message.subarray(PREFIX);
    const result = query.length < HEADER ? query : this.#route(query, connectedClient(client));
    if (result === undefined) {
      this.#await(client, 1);
      this.#hold(() => {
        if (!client.destroyed) this.#handleMessage(message, client);
        this.#await(client, -1);
      });
    } else if (Buffer.isBuffer(result)) send(client, withLength(result), client);
    else if (this.#waiting.length < MAX_WAITING) {
      this.#await(client, 1);
      this.#waiting.push(() => this.#forward(message, client, result));
      this.#forwardWaiting();
    } else client.destroy();
  }

  #forwardWaiting(): void {
    while (this.#servers.size < MAX_SERVERS && this.#waiting.length > 0) this.#waiting.shift()?.();
  }

  /** Changes the number of queries that wait for a server. Without any, a client that sends no more is disconnected. */
  #await(client: Socket, change: number): void {
    const before = this.#clients.get(client);
    if (before === undefined) return; // it has disconnected
    this.#clients.set(client, before + change);
    if (before + change === 0 && client.readableEnded) client.end();
  }

  /** Opens a connection for each query, because the next one may be for another server. */
  #forward(message: Buffer, client: Socket, [route, ...others]: readonly Route[]): void {
    const deliver = (response: Buffer): void => {
      this.#reportForwarded(response, connectedClient(client));
      send(client, withLength(response), client);
      this.#await(client, -1);
    };
    if (route !== undefined && answerItself(message.subarray(PREFIX), route.rules, false, deliver)) return;
    const upstream =
      route === undefined || client.destroyed
        ? undefined
        : this.#connect(route.rules.movedTo ?? route.server);
    if (route === undefined || upstream === undefined) {
      client.destroy();
      return;
    }
    const responses = new MessageSplitter();
    this.#servers.add(upstream);
    upstream
      .on('error', () => this.#forward(message, client, others))
      .on('end', () => upstream.destroy(NO_ANSWER))
      .on('close', () => {
        this.#servers.delete(upstream);
        this.#forwardWaiting();
      })
      .setTimeout(others.length > 0 ? PATIENCE_MS : IDLE_MS, () => upstream.destroy(NO_ANSWER))
      .on('data', (bytes: Buffer) => {
        const [response] = responses.add(bytes);
        if (response === undefined) return;
        const isUsable = others.length === 0 || !isFailure(response.subarray(PREFIX));
        upstream.destroy(isUsable ? undefined : NO_ANSWER);
        if (!isUsable) return;
        reportAndDeliver(response.subarray(PREFIX), route.rules, () => deliver(response.subarray(PREFIX)));
      })
      .write(message);
  }

  #connect(server: string): Socket | undefined {
    try {
      return this.#options.connect(server);
    } catch {
      return undefined; // the container has ended
    }
  }
}

function connectedClient(socket: Socket): Client {
  return { port: socket.remotePort ?? 0, protocol: PROTOCOL.TCP };
}
