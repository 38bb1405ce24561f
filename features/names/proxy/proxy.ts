/**
 * The TCP side of weir's DNS proxy: accepts the connections of containers, and limits them for each container.
 * connection.ts then serves each one.
 *
 * weir's eBPF programs redirect connections to port 53 here for two reasons. The names of weir's services must also
 * resolve over TCP, and "DNS rules" must apply: egress rules with DNS names, such as `weir.egress=example.com`. A
 * redirected socket keeps its addresses, so its local address is the server that the container chose.
 */
import { type AddressInfo, connect as connectHere, createServer, type Server, type Socket } from 'node:net';
import { TCP } from '../../../base/core/index.ts';
import { resetIfAborted } from '../../../base/kernel/index.ts';
import type { BlockedQueries } from '../blocked/refusals.ts';
import type { Resolve } from './answer.ts';
import { serveConnection } from './connection.ts';
import type { ContainerDns } from './container.ts';
import { type NameRules, type QueryEnds, whenPrepared } from './name-rules.ts';
import { reset } from './stream.ts';

/**
 * The limits of open connections, and of new ones per period, for each container. Beyond them, the connections of a
 * container without DNS rules go straight to their server. The eBPF programs still redirect those of a container with
 * DNS rules, so that it cannot escape its rules, and those of all containers while domains are blocked.
 */
const MAX_OPEN = 64;
const MAX_NEW = 200;
/** The limit of open connections for containers with DNS rules, whose connections are always redirected. */
const MAX_RESTRICTED = 512;
/** Time for which new connections are counted. */
const PERIOD_MS = 1_000;

export interface Address {
  host: string;
  port: number;
}

export interface DnsProxyOptions {
  blockedNames?: Pick<BlockedQueries, 'filter' | 'isActive' | 'refuse'>;
  /** Returns the function that resolves names for the container with this address. */
  resolverOf: (client: string) => Resolve;
  /** Returns a promise if a connection has to wait until `rulesOf` and `gatewayOf` are up to date. */
  prepare?: (client: string, server: string) => Promise<unknown> | undefined;
  /** Returns the DNS rules of a container for a server; undefined if it has none. */
  rulesOf?: (client: string, server: string) => NameRules | undefined;
  /** Returns the object that serves the connection if `server` is the container's gateway, else undefined. */
  gatewayOf?: (client: string, server: string) => Pick<ContainerDns, 'accept'> | undefined;
  /** Opens a connection to a server from the container with the address `client`. May throw, or return undefined. */
  connect: (client: string, server: Address) => Socket | undefined;
  /** Opens the connection for a container with DNS rules, unless the host's will do. May throw. */
  connectAtPort?: (client: string, server: string) => Socket | undefined;
  /** Stops or starts to redirect new connections of a container to this proxy. */
  redirect: (client: string, isOn: boolean) => void;
  /** Called with each response, except refusals, before the container gets it. */
  onResponse?: (response: Buffer, ends: QueryEnds) => void;
}

/** The connections of one container. */
interface Client {
  open: number;
  /** New connections in the current period. */
  recent: number;
  isRedirected: boolean;
}

export class DnsProxy {
  readonly #options: DnsProxyOptions;
  readonly #servers: Server[] = [];
  readonly #sockets = new Set<Socket>();
  readonly #clients = new Map<string, Client>();
  #period: NodeJS.Timeout | undefined;

  constructor(options: DnsProxyOptions) {
    this.#options = options;
  }

  /** Accepts connections on a bound socket or an address, in addition to earlier ones. Returns the address. */
  listen(on: { fd: number } | Address): Promise<AddressInfo> {
    const server = createServer({ allowHalfOpen: true, noDelay: true }, (socket) => this.#accept(socket));
    this.#servers.push(server);
    return new Promise((resolve, reject) => {
      server.once('error', reject);
      server.listen(on, () => resolve(server.address() as AddressInfo));
      // A later error means that one connection was not accepted, for example for lack of descriptors.
      server.on('error', () => {});
    });
  }

  /** Ends all connections. */
  close(): void {
    clearInterval(this.#period);
    for (const server of this.#servers.splice(0)) server.close();
    for (const socket of this.#sockets) reset(socket);
  }

  #accept(socket: Socket): void {
    const { remoteAddress: address = '', localAddress: host = '', localPort: port = 0 } = socket;
    const client = this.#clients.get(address) ?? { open: 0, recent: 0, isRedirected: true };
    this.#clients.set(address, client);
    this.#period ??= setInterval(() => this.#startPeriod(), PERIOD_MS).unref();
    client.recent += 1;
    if (client.isRedirected && (client.open >= MAX_OPEN || client.recent >= MAX_NEW))
      this.#redirect(address, client, false);
    if (client.open >= MAX_RESTRICTED) {
      reset(socket);
      return;
    }
    client.open += 1;
    this.#sockets.add(socket);
    socket.once('close', () => {
      client.open -= 1;
      this.#sockets.delete(socket);
    });
    socket.on('error', () => {});
    whenPrepared(this.#options.prepare?.(address, host), () => {
      if (socket.destroyed) return;
      const gateway = this.#options.gatewayOf?.(address, host);
      if (gateway === undefined) this.#serve(socket, address, { host, port });
      else gateway.accept(socket);
    });
  }

  #serve(socket: Socket, address: string, { host, port }: Address): void {
    resetIfAborted(socket);
    const ends = { client: { address, port: socket.remotePort ?? 0 }, server: { address: host, port } };
    const { blockedNames } = this.#options;
    serveConnection({
      refuseBlocked: (query) => blockedNames?.refuse(query, { ...ends, protocol: TCP }),
      filterBlocked: (response) => blockedNames?.filter(response, { ...ends, protocol: TCP }) ?? response,
      isFiltered: blockedNames?.isActive === true,
      onResponse: (response) => this.#options.onResponse?.(response, { ...ends, protocol: TCP }),
      client: socket,
      resolve: this.#options.resolverOf(address),
      rulesOf: () => this.#options.rulesOf?.(address, host),
      // With DNS rules, connect from outside. The container could forge answers in its own network namespace (see
      // upstreams.ts).
      connect: (isRestricted) => {
        if (!isRestricted) return this.#options.connect(address, { host, port });
        const server = this.#options.rulesOf?.(address, host)?.movedTo ?? host;
        return this.#options.connectAtPort?.(address, server) ?? connectHere({ host: server, port });
      },
    });
  }

  #redirect(address: string, client: Client, isOn: boolean): void {
    client.isRedirected = isOn;
    this.#options.redirect(address, isOn);
  }

  /** Resets the counts of new connections, and redirects a container again once it has less than half of `MAX_OPEN`. */
  #startPeriod(): void {
    for (const [address, client] of this.#clients) {
      client.recent = 0;
      if (!client.isRedirected && client.open < MAX_OPEN / 2) this.#redirect(address, client, true);
      if (client.open === 0 && client.isRedirected) this.#clients.delete(address);
    }
    if (this.#clients.size > 0) return;
    clearInterval(this.#period);
    this.#period = undefined;
  }
}
