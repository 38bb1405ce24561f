/** Connections on the loopback interface that end with their test. */
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type ServerOpts, type Socket } from 'node:net';
import type { TestContext } from 'node:test';
import { setImmediate as turn } from 'node:timers/promises';

/** One end of a connection, with all that has arrived there. */
export class End {
  readonly socket: Socket;
  /** Resolves to `end` if the peer has finished sending, or else to the code of the error. */
  readonly outcome: Promise<string>;
  readonly #chunks: Buffer[] = [];

  constructor(socket: Socket) {
    this.socket = socket.setNoDelay().on('data', (chunk: Buffer) => this.#chunks.push(chunk));
    this.outcome = new Promise((resolve) => {
      socket
        .on('end', () => resolve('end'))
        .on('error', ({ code = '' }: NodeJS.ErrnoException) => resolve(code));
    });
  }

  get bytes(): Buffer {
    return Buffer.concat(this.#chunks);
  }

  get text(): string {
    return this.bytes.toString('latin1');
  }

  /** Resolves to all bytes when there are at least `size`. */
  async received(size: number): Promise<Buffer> {
    while (this.bytes.length < size) await once(this.socket, 'data');
    return this.bytes;
  }

  /** Resolves to all text when it matches. */
  async matching(pattern: RegExp): Promise<string> {
    while (!pattern.test(this.text)) await once(this.socket, 'data');
    return this.text;
  }
}

export interface TestServer {
  port: number;
  /** Resolves to the next connection that has not been returned. */
  next(): Promise<Socket>;
  close(): void;
}

export async function listen(context: TestContext, options: ServerOpts = {}): Promise<TestServer> {
  const waiting: Socket[] = [];
  const server = createServer({ allowHalfOpen: true, ...options }, (socket) => {
    context.after(() => socket.destroy());
    waiting.push(socket.on('error', () => undefined));
  });
  context.after(() => server.close());
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const next = async (): Promise<Socket> => {
    while (waiting.length === 0) await once(server, 'connection');
    return waiting.shift()!;
  };
  return { port: (server.address() as AddressInfo).port, next, close: () => void server.close() };
}

/** Returns the end for the test, and the socket for the code that it tests. */
export async function socketPair(context: TestContext, options?: ServerOpts): Promise<[End, Socket]> {
  const server = await listen(context, options);
  const end = new End(connect({ host: '127.0.0.1', port: server.port, allowHalfOpen: true }));
  context.after(() => end.socket.destroy());
  return [end, await server.next()];
}

/** Lets the event loop pass on what has been sent, before a test asserts that nothing more has happened. */
export async function settled(): Promise<void> {
  for (let count = 0; count < 10; count++) await turn();
}
