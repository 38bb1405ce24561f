/**
 * Accepts the connections of weir's Kafka proxy, the process that enforces rules on Kafka topics (kafka-proxy.ts). For
 * each client, it connects to the broker, and lets a `Connection` check and relay the requests.
 *
 * The rules come as slots (../engine.ts). A redirected connection keeps its addresses, so the local address of an
 * accepted socket is that of the broker.
 */
import { closeSync } from 'node:fs';
import { createServer, Socket } from 'node:net';
import type { Server } from 'node:net';
import { hasIpv6, openServer, startConnecting } from '../../../base/kernel/index.ts';
import { FIRST_PORT } from '../engine.ts';
import type { RequestRecord, Slot } from '../engine.ts';
import { Connection, MAX_FRAME } from './connection.ts';
import type { ConnectionOptions } from './connection.ts';
import { Peer, SOCKET_OPTIONS } from './peer.ts';
import { Quota } from './quota.ts';
import { NO_REQUEST } from './request.ts';

/**
 * @limit L7 | open connections from one client address to ports with Kafka rules | weir's Kafka proxy closes the
 * client's further connections at once, and `weir observe` shows the reason. Make the client close or share
 * connections.
 */
export const CONNECTIONS_PER_CLIENT = 256;
/**
 * @limit L7 | open connections to ports with Kafka rules, of all clients on one host together | weir's Kafka proxy
 * closes further connections at once, and `weir observe` shows the reason. Close unused connections, or spread the
 * containers over more hosts.
 */
const CONNECTIONS = 8192;
const LARGE_FRAME_BYTES = { perClient: MAX_FRAME, total: 8 * MAX_FRAME };

type Addresses = ConnectionOptions['addresses'];

interface OpenSlot {
  slot: Slot;
  servers: Server[];
  connections: Set<Connection>;
}

export class KafkaProxy {
  readonly #report: (record: RequestRecord) => void;
  readonly #slots = new Map<number, OpenSlot>();
  readonly #connections = new Quota(CONNECTIONS_PER_CLIENT, CONNECTIONS);
  readonly #quotas = {
    requests: new Quota(LARGE_FRAME_BYTES.perClient, LARGE_FRAME_BYTES.total),
    responses: new Quota(LARGE_FRAME_BYTES.perClient, LARGE_FRAME_BYTES.total),
  };

  constructor(report: (record: RequestRecord) => void) {
    this.#report = report;
  }

  /**
   * Applies these rules from the next request of each connection on, and closes all other slots. Throws if it cannot
   * listen.
   */
  apply(slots: readonly Slot[]): void {
    const wanted = new Map(slots.map((slot) => [slot.number, slot]));
    for (const [number, open] of this.#slots) {
      // A slot that is no longer wanted gets neither client nor server rules, which denies every further request.
      open.slot = wanted.get(number) ?? { number, kind: 'kafka' };
      for (const connection of open.connections) connection.review();
      if (wanted.delete(number)) continue;
      this.#slots.delete(number);
      void finish(open);
    }
    for (const slot of wanted.values()) this.#slots.set(slot.number, this.#listen(slot));
  }

  /** Closes the listeners at once, and resolves when the requests in progress are done. */
  async stop(): Promise<void> {
    await Promise.all([...this.#slots.values()].map(finish));
  }

  #listen(slot: Slot): OpenSlot {
    const open: OpenSlot = { slot, servers: [], connections: new Set() };
    try {
      for (const address of hasIpv6() ? ['127.0.0.1', '::1'] : ['127.0.0.1']) {
        const server = createServer(SOCKET_OPTIONS, (socket) => void this.#serve(open, socket));
        server.on('error', (error) => console.error(error.message));
        open.servers.push(server.listen({ fd: openServer(address, FIRST_PORT + slot.number, 'TCP') }));
      }
    } catch (error) {
      void finish(open);
      throw error;
    }
    return open;
  }

  async #serve(open: OpenSlot, socket: Socket): Promise<void> {
    const addresses = socketAddresses(socket);
    if (addresses === undefined || !this.#admit(open.slot, addresses)) return void socket.destroy();
    let connection: Connection | undefined;
    try {
      const peers = { broker: new Peer(connectAsClient(addresses)), client: new Peer(socket) };
      const slot = (): Slot => open.slot;
      connection = new Connection({ ...peers, addresses, slot, quotas: this.#quotas, report: this.#report });
      open.connections.add(connection);
      await connection.run();
    } catch (error) {
      // Without a connection, the error only means that the broker is unreachable.
      if (connection !== undefined) console.error(error);
    } finally {
      socket.destroy();
      if (connection !== undefined) open.connections.delete(connection);
      this.#connections.release(addresses.client.address, 1);
    }
  }

  /** Counts a new connection. At the limit, it reports the refusal and returns false. */
  #admit(slot: Slot, addresses: Addresses): boolean {
    if (this.#connections.take(addresses.client.address, 1)) return true;
    const direction = slot.ingress === undefined ? 'egress' : 'ingress';
    const reason = `too many Kafka connections: the limit is ${CONNECTIONS_PER_CLIENT} for a client and ${CONNECTIONS} in all`;
    this.#report({
      time: Date.now(),
      ...addresses,
      request: NO_REQUEST,
      verdict: 'denied',
      direction,
      rule: 0,
      reason,
    });
    return false;
  }
}

async function finish({ servers, connections }: OpenSlot): Promise<void> {
  for (const server of servers) server.close();
  await Promise.all([...connections].map((connection) => connection.finish()));
}

/** Returns both ends of a socket, or undefined if the client has already reset the connection. */
function socketAddresses({
  remoteAddress,
  remotePort,
  localAddress,
  localPort,
}: Socket): Addresses | undefined {
  if (remoteAddress === undefined || localAddress === undefined) return undefined;
  return {
    client: { address: remoteAddress, port: remotePort! },
    server: { address: localAddress, port: localPort! },
  };
}

/** Connects to the broker from the client's address, so that the broker sees the client and not the proxy. */
function connectAsClient({ client, server }: Addresses): Socket {
  const fd = openServer(client.address, 0, 'TCP');
  try {
    startConnecting(fd, server.address, server.port);
  } catch (error) {
    closeSync(fd);
    throw error;
  }
  return new Socket({ fd, ...SOCKET_OPTIONS });
}
