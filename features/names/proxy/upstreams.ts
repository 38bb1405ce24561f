/**
 * Forwards the UDP queries that weir's DNS proxy has accepted from containers to their DNS servers. It keeps one
 * `Upstream` (upstream.ts), which does the sending, for each pair of container and server, and closes it when it is
 * idle.
 *
 * If a container's egress rules have DNS names, the addresses in the answers become allowed. Its queries are therefore
 * sent from outside: a process with CAP_NET_RAW in the container could forge the answers to a socket in the
 * container's network namespace.
 */
import { createSocket } from 'node:dgram';
import { isIPv4, isIPv6 } from 'node:net';
import { type Clock, monotonicClock, pairText } from '../../../base/core/index.ts';
import { type Datagrams, DatagramSocket } from '../../../base/kernel/index.ts';
import { answerItself } from './query.ts';
import { type Client, TIMEOUT_MS, Upstream } from './upstream.ts';

export interface UpstreamsOptions {
  /** Port of the servers. */
  port: number;
  /**
   * Opens a socket for queries to a server. May throw. If it is absent or returns undefined, a socket of the host is
   * used.
   */
  open?: (server: string, client: string) => Datagrams | undefined;
  clock?: Clock;
}

/** Where a query comes from, and where it is sent to. */
export interface Origin extends Omit<Client, 'query'> {
  /** Address of the container. */
  client: string;
  server: string;
}

interface OpenUpstream {
  upstream: Upstream;
  idle: NodeJS.Timeout;
}

/**
 * Opens a socket in the host's network namespace: weir's own `DatagramSocket` for IPv4, and otherwise that of Node.js.
 */
function openOnHost(server: string): Datagrams {
  try {
    if (isIPv4(server)) return new DatagramSocket();
  } catch {
    // Fall back to Node's socket, which reports the same failure as an event, so that the clients get a response.
  }
  return createSocket(isIPv6(server) ? 'udp6' : 'udp4');
}

export class Upstreams {
  readonly #options: UpstreamsOptions;
  /** The upstreams, by container and server. */
  readonly #upstreams = new Map<string, OpenUpstream>();

  constructor(options: UpstreamsOptions) {
    this.#options = options;
  }

  /**
   * Sends a query to its server, unless weir chooses the addresses of its name itself. The response, if one arrives, is
   * passed to `rules` and then to `reply`.
   */
  send(query: Buffer, { client, server: asked, rules, reply }: Origin): void {
    if (answerItself(query, rules, true, reply)) return;
    // The host may have changed its DNS server since the container started.
    const server = rules.movedTo ?? asked;
    const key = pairText(client, server);
    const { upstream, idle } = this.#upstreams.get(key) ?? this.#add(key, server, client);
    idle.refresh();
    upstream.send({ query, rules, reply });
  }

  close(): void {
    for (const key of this.#upstreams.keys()) this.#end(key);
  }

  #add(key: string, server: string, client: string): OpenUpstream {
    const { clock = monotonicClock, open, port } = this.#options;
    const openSocket = (): Datagrams => open?.(server, client) ?? openOnHost(server);
    const upstream = new Upstream({ server, port, open: openSocket, clock });
    const idle = setTimeout(() => this.#end(key), TIMEOUT_MS).unref();
    this.#upstreams.set(key, { upstream, idle });
    return { upstream, idle };
  }

  #end(key: string): void {
    const used = this.#upstreams.get(key);
    this.#upstreams.delete(key);
    clearTimeout(used?.idle);
    used?.upstream.close();
  }
}
