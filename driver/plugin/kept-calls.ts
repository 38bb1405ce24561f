/**
 * Serves dockerd's HTTP calls to weir's plugin socket so that they survive a crash of the agent, which would otherwise
 * make a `docker run` fail.
 *
 * If a connection breaks, dockerd repeats the call without its body, so the request would be lost. Therefore systemd's
 * descriptor store keeps a copy of each connection, and the agent only peeks at the request, which stays in the socket
 * until it is answered. A request that exceeds the peek buffer has to be consumed, and loses this protection.
 *
 * Example: the agent is killed during `NetworkDriver.Join`. systemd passes the open connection to the next agent, which
 * finds the same request in it and answers. dockerd sees only a slow call.
 */
import { randomUUID } from 'node:crypto';
import type { Server } from 'node:http';
import { Socket } from 'node:net';
import { Duplex } from 'node:stream';
import {
  acceptConnections,
  discardReceived,
  isHungUp,
  onReadable,
  PEEK_BYTES,
  peekSocket,
} from '../../base/kernel/index.ts';
import type { DescriptorStore, PassedDescriptor } from '../../base/kernel/index.ts';
import type { Listener } from '../../base/core/index.ts';

/** Time for running calls to finish when the agent stops. */
const ANSWER_MS = 3_000;
/** Interval in which an unanswered connection is checked for more data and for its end. */
const CHECK_MS = 10;

/**
 * A connection for one call, for an HTTP server. Emits `consumed` when the request is no longer complete in the socket.
 */
class KeptConnection extends Duplex {
  readonly #fd: number;
  readonly #socket: Socket;
  readonly #response: Buffer[] = [];
  #waiting: Disposable | undefined;
  /** The number of bytes in the socket that were already passed to the HTTP server. */
  #deliveredBytes = 0;

  constructor(fd: number) {
    super();
    this.#fd = fd;
    this.#socket = new Socket({ fd, readable: false, writable: true });
    this.#socket.on('error', (error) => this.destroy(error)).on('close', () => this.destroy());
    process.nextTick(() => this.#receive()); // the owner listens for events then
  }

  #receive(): void {
    this.#stopWaiting();
    if (this.destroyed || this.writableEnded) return;
    if (isHungUp(this.#fd)) {
      this.destroy();
      return;
    }
    const data = peekSocket(this.#fd);
    const added = data.subarray(this.#deliveredBytes);
    this.#deliveredBytes = data.length;
    if (added.length > 0) this.push(added);
    if (data.length === PEEK_BYTES) this.#consume();
    // Peeked bytes keep a socket readable, so more data can then be noticed only by polling.
    if (this.#deliveredBytes === 0) this.#waiting = onReadable(this.#fd, () => this.#receive());
    else setTimeout(() => this.#receive(), CHECK_MS).unref(); // the socket stays readable
  }

  #stopWaiting(): void {
    this.#waiting?.[Symbol.dispose]();
    this.#waiting = undefined;
  }

  /** Discards the peeked bytes from the socket, to make room for the rest of a very large request. */
  #consume(): void {
    discardReceived(this.#fd, this.#deliveredBytes);
    this.#deliveredBytes = 0;
    this.emit('consumed');
  }

  override _read(): void {
    // nothing to do: `#receive` pushes the data
  }

  override _write(chunk: Buffer, _encoding: BufferEncoding, done: () => void): void {
    this.#response.push(chunk);
    done();
  }

  /** Sends the response with one system call, so that it is complete or missing if the process is killed. */
  override _final(done: () => void): void {
    this.#socket.write(Buffer.concat(this.#response), (error) => {
      if (error) return; // the client has closed the connection
      discardReceived(this.#fd, this.#deliveredBytes); // with unread data, the client would get ECONNRESET
      this.#socket.end(done);
    });
  }

  override _destroy(error: Error | null, done: (error: Error | null) => void): void {
    this.#stopWaiting();
    this.#socket.destroy();
    done(error);
  }
}

/**
 * Serves the first descriptor, a listening socket, and the others, connections of the previous process. `close` accepts
 * no more calls and waits up to ANSWER_MS for running ones; the next process answers those that take longer.
 */
export function serveKeptCalls(
  server: Server,
  [listener, ...connections]: PassedDescriptor[],
  store: DescriptorStore,
): Listener {
  // the server ends the connection after the response
  server.prependListener('request', (_, response) => response.setHeader('Connection', 'close'));
  const open = new Map<KeptConnection, string>();
  let onIdle: (() => void) | undefined;
  const serve = ({ fd, name }: PassedDescriptor): void => {
    const connection = new KeptConnection(fd);
    open.set(connection, name);
    connection.on('error', () => undefined); // the client has closed it
    connection.once('consumed', () => store.remove(name));
    connection.once('close', () => {
      if (open.delete(connection)) store.remove(name);
      if (open.size === 0) onIdle?.();
    });
    server.emit('connection', connection);
  };
  const accepting = acceptConnections(listener?.fd ?? -1, (fd) => {
    const name = randomUUID();
    store.add(name, fd);
    serve({ fd, name });
  });
  for (const connection of connections) serve(connection);
  return {
    async close() {
      accepting[Symbol.dispose]();
      await new Promise<void>((resolve) => {
        onIdle = resolve;
        if (open.size === 0) resolve();
        setTimeout(resolve, ANSWER_MS).unref();
      });
      const rest = [...open.keys()];
      open.clear(); // they stay in the store
      for (const connection of rest) connection.destroy();
    },
  };
}
