/**
 * Wraps a socket of weir's Kafka proxy so that it can be read and written with promises. The proxy can then relay
 * Kafka's size-prefixed messages (frames) in plain loops. A `Peer` buffers little more than its caller has requested,
 * so a fast sender cannot fill the proxy's memory. connection.ts has one for the client, and one for the broker.
 */
import type { Socket } from 'node:net';

/** The options for the socket of a `Peer`. Its buffer is small, because `Peer` does the buffering. */
export const SOCKET_OPTIONS = { allowHalfOpen: true, highWaterMark: 1024 };
/**
 * The size up to which data is buffered freely. A larger frame counts against its client's quota of memory
 * (connection.ts), and `write` waits if more than this is unsent.
 */
export const SMALL_BYTES = 128 << 10;
/** The number of unread chunks at which the socket is paused. */
const MAX_CHUNKS = 4;
/** The number of unfinished writes at which `write` waits for them. */
const MAX_WRITES = 64;

/** Lets any number of callers wait until something has changed. */
export class Signal {
  #waiting: (() => void)[] = [];

  async until(condition: () => boolean): Promise<void> {
    while (!condition()) await new Promise<void>((resolve) => this.#waiting.push(resolve));
  }

  raise(): void {
    if (this.#waiting.length > 0) for (const resolve of this.#waiting.splice(0)) resolve();
  }
}

export class Peer {
  readonly socket: Socket;
  readonly #changed = new Signal();
  readonly #chunks: Buffer[] = [];
  #hasEnded = false;
  #unfinishedWrites = 0;

  constructor(socket: Socket) {
    this.socket = socket.setNoDelay().setKeepAlive(true, 60_000);
    socket.on('data', (chunk: Buffer) => {
      if (this.#chunks.push(chunk) >= MAX_CHUNKS) socket.pause();
      this.#changed.raise();
    });
    for (const event of ['end', 'error', 'close'])
      socket.on(event, () => {
        this.#hasEnded = true;
        this.#changed.raise();
      });
  }

  /** Resolves to at least `size` of the next bytes, without consuming them. At the end of the stream, there may be fewer. */
  async peek(size: number): Promise<Buffer> {
    const chunks = this.#chunks;
    while ((chunks[0]?.length ?? 0) < size) {
      if (chunks.length > 1) chunks.unshift(Buffer.concat(chunks.splice(0, 2)));
      else if (this.#hasEnded) break;
      else await this.#waitForData();
    }
    return chunks[0] ?? Buffer.alloc(0);
  }

  /** Resolves to the bytes that have arrived, at most `limit`, or to undefined at the end of the stream. */
  async some(limit: number): Promise<Buffer | undefined> {
    if (this.#chunks.length === 0) await this.#waitForData();
    const first = this.#chunks[0];
    if (first === undefined || first.length <= limit) return this.#chunks.shift();
    this.#chunks[0] = first.subarray(limit);
    return first.subarray(0, limit);
  }

  /** Resolves to exactly `size` bytes, or undefined at the end. Copies them only if they arrive in pieces. */
  async read(size: number): Promise<Buffer | undefined> {
    let piece = await this.some(size);
    if (piece?.length === size) return piece;
    const whole = Buffer.allocUnsafe(size);
    for (let at = 0; piece !== undefined; piece = await this.some(size - at)) {
      at += piece.copy(whole, at);
      if (at === size) return whole;
    }
    return undefined;
  }

  /** Resolves when there is room for more. Writes of one turn of the event loop share a system call. */
  async write(bytes: Buffer): Promise<void> {
    const { socket } = this;
    if (!socket.writable) return;
    if (socket.writableCorked === 0) {
      socket.cork();
      process.nextTick(() => socket.uncork());
    }
    this.#unfinishedWrites++;
    socket.write(bytes, () => --this.#unfinishedWrites === 0 && this.#changed.raise());
    if (this.#unfinishedWrites >= MAX_WRITES || socket.writableLength > SMALL_BYTES) await this.flush();
  }

  flush(): Promise<void> {
    return this.#changed.until(() => this.#unfinishedWrites === 0 || this.socket.destroyed);
  }

  #waitForData(): Promise<void> {
    const { length } = this.#chunks;
    this.socket.resume();
    return this.#changed.until(() => this.#chunks.length > length || this.#hasEnded);
  }
}
