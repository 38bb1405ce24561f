/**
 * Accepts the clients of the gRPC API of Hubble, Cilium's tool for flows, and hands their connections to
 * grpc-server.ts. gRPC is loaded only when the first client connects, so an agent that never has such a client spends
 * no time or memory on it.
 */
import { once } from 'node:events';
import { createServer, type Server, type Socket } from 'node:net';
import { type Comparison, describeError, keepListening, type Log } from '../../base/core/index.ts';
import type { FlowSource } from '../flow-source.ts';
import type { GrpcServer } from './grpc-server.ts';
import type { TcpAccess } from './tcp-access.ts';

/** The limit for each listener, so that clients cannot use up the agent's file descriptors. */
const MAX_CONNECTIONS = 128;

export class HubbleServer {
  readonly #source: FlowSource;
  readonly #log: Log;
  readonly #listeners: Server[] = [];
  readonly #connections = new Set<Socket>();
  #grpc: Promise<GrpcServer> | undefined;

  constructor(source: FlowSource, log: Log) {
    this.#source = source;
    this.#log = log;
  }

  /**
   * Listens on a socket that only root can open. Throws HostError SOCKET_IN_USE or SOCKET_FAILED. Returns a
   * `Comparison` (base/core/drift.ts): a check that the agent runs periodically, here to notice that the socket file
   * was deleted.
   */
  async listenOnSocket(path: string): Promise<Comparison> {
    const listener = this.#limitAndTrack(createServer((socket) => this.#accept(socket)));
    const comparison = await keepListening(listener, path);
    this.#listeners.push(listener);
    return comparison;
  }

  /**
   * Listens on the TCP address of `hubble-listen`, with TLS if that is configured, and returns the port. Throws if it
   * cannot listen; the call can then be repeated.
   */
  async listenOnTcp({ host, port, tls }: TcpAccess): Promise<number> {
    const accept = (socket: Socket): void => this.#accept(socket.setNoDelay().setKeepAlive(true, 60_000));
    const listener = this.#limitAndTrack(
      tls ? (await import('node:tls')).createServer(tls, accept) : createServer(accept),
    );
    listener.on('tlsClientError', (_error, socket: Socket) => socket.destroy()); // not automatic after a timeout
    await once(listener.listen({ host, port }), 'listening');
    listener.on('error', () => {}); // a connection was not accepted
    this.#listeners.push(listener);
    return (listener.address() as { port: number }).port;
  }

  /** Ends all calls and removes the socket. */
  async close(): Promise<void> {
    for (const listener of this.#listeners.splice(0)) listener.close();
    (await this.#grpc?.catch(() => undefined))?.close();
    for (const socket of this.#connections) socket.destroy();
  }

  /** Limits a listener's connections, and tracks them for `close`. */
  #limitAndTrack(listener: Server): Server {
    listener.maxConnections = MAX_CONNECTIONS;
    return listener.on('connection', (socket) => {
      this.#connections.add(socket);
      socket.once('close', () => this.#connections.delete(socket));
    });
  }

  #accept(socket: Socket): void {
    socket.on('error', () => socket.destroy());
    this.#grpc ??= import('./grpc-server.ts').then(({ createGrpcServer }) => createGrpcServer(this.#source));
    this.#grpc
      .then((grpc) => (socket.destroyed ? undefined : grpc.accept(socket)))
      .catch((error: unknown) => {
        this.#log.error("cannot serve Hubble's API", { reason: describeError(error) });
        socket.destroy();
      });
  }
}
