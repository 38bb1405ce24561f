/**
 * The transport between agents: lines of JSON, over TLS with a pre-shared key. Such a connection is called a link. The
 * hosts of one cluster open a link for each request (nodes/peer-channel.ts), and those of a mesh keep theirs open
 * (features/mesh/link.ts). These two decide who gets which key.
 */
import { once } from 'node:events';
import type { Socket } from 'node:net';
import { connect, createSecureContext, createServer } from 'node:tls';
import type { SecureContext, Server, TLSSocket } from 'node:tls';
import { distantTimeout, Listeners, NO_ANSWER } from '../base/core/index.ts';
import { keepAlive } from '../base/kernel/index.ts';

/**
 * The version is limited to TLS 1.2, because TLS 1.3 would also accept a server with a certificate instead of the
 * pre-shared key.
 */
const TLS = { ciphers: 'ECDHE-PSK-CHACHA20-POLY1305', maxVersion: 'TLSv1.2' } as const;
/** The default for the maximum length of one message, in characters. */
const MAX_LINE = 1 << 20;
/** The maximum number of unsent bytes for a receiver that does not read. */
const MAX_UNSENT = 64 << 20;

/** Shared by all outgoing connections, because creating one takes as long as the rest of opening a connection. */
let secureContext: SecureContext | undefined;

/** Returns the address of the other end. A socket for both families reports an IPv4 address with a prefix. */
export function remoteAddress(socket: Socket): string {
  return (socket.remoteAddress ?? '').replace(/^::ffff:/, '');
}

export class Link {
  /** Address of the other end. */
  readonly address: string;
  /** Called when bytes are sent, or arrive. */
  readonly onTraffic = new Listeners();
  readonly #socket: TLSSocket;
  /** The start of a message that has not arrived whole. */
  #rest = '';
  /** The timer that ends the link if nothing arrives. `#check` is the deferred step after it has fired. */
  #silence: NodeJS.Timeout | undefined;
  #check: NodeJS.Immediate | undefined;

  readonly #roundTripMs: number;
  readonly #maxLine: number;

  /** The limits on silence grow with `roundTripMs`. `maxLine` is the maximum length of a message, in characters. */
  constructor(socket: TLSSocket, roundTripMs = 0, maxLine = MAX_LINE) {
    this.#roundTripMs = roundTripMs;
    this.#maxLine = maxLine;
    this.#socket = socket.setNoDelay().setEncoding('utf8');
    this.address = remoteAddress(socket);
    socket.on('error', () => socket.destroy());
  }

  /** The number of bytes that are not sent yet, or belong to an incomplete incoming message. */
  get buffered(): number {
    return this.#socket.writableLength + this.#rest.length;
  }

  /** Queues a message. Closes the link instead if the receiver is too far behind. Undefined is an empty line. */
  send(message: unknown): void {
    this.onTraffic.emit();
    if (this.#socket.writableLength > MAX_UNSENT) this.close();
    else if (this.#socket.writable) this.#socket.write(`${JSON.stringify(message) ?? ''}\n`);
  }

  /**
   * Yields the messages until the connection ends. Throws if it breaks, is silent for `silenceMs`, or has a line that is too
   * long or no JSON. Call it once. Leaving the loop closes the connection.
   */
  async *messages(silenceMs: number): AsyncGenerator {
    const socket = this.#socket;
    this.limitSilence(silenceMs);
    try {
      for await (const chunk of socket) {
        clearImmediate(this.#check);
        this.#silence?.refresh();
        this.onTraffic.emit();
        for (const line of this.#completeLines(String(chunk))) yield JSON.parse(line);
      }
    } finally {
      this.#allowSilence();
    }
  }

  /**
   * Resolves to the only message of a connection, which stays open for an answer. Call it once, instead of `messages`.
   * Rejects as that does, but sending also counts against silence, because a long request delays its answer. The limit
   * stays in force afterwards.
   */
  receive(silenceMs: number): Promise<unknown> {
    const socket = this.#socket;
    return new Promise((resolve, reject) => {
      const read = (chunk: string): void => {
        try {
          const [line] = this.#completeLines(chunk);
          if (line !== undefined) resolve(line === '' ? undefined : JSON.parse(line));
        } catch (error) {
          socket.destroy(error as Error);
        }
      };
      socket
        .setTimeout(distantTimeout(silenceMs, this.#roundTripMs), () => socket.destroy())
        .on('error', reject)
        .on('close', () => reject(new Error(NO_ANSWER)))
        .on('data', read);
    });
  }

  /** Replaces the `silenceMs` of `messages`, from now on. */
  limitSilence(silenceMs: number): void {
    this.#allowSilence();
    const end = (): void => void this.#socket.destroy(new Error(NO_ANSWER));
    // After a stall, timers fire before pending data is read. So the link ends only after the event loop has polled the
    // socket again.
    const check = (): void => void (this.#check = setImmediate(() => (this.#check = setImmediate(end))));
    this.#silence = setTimeout(check, distantTimeout(silenceMs, this.#roundTripMs)).unref();
  }

  /**
   * Turns off the limit on silence, and lets the kernel end the connection if the other host acknowledges nothing for
   * `timeoutMs`. That time starts again with the first message that is lost.
   */
  keepAlive(timeoutMs: number): void {
    this.#allowSilence();
    keepAlive(this.#socket, {
      idleMs: timeoutMs / 2,
      timeoutMs: distantTimeout(timeoutMs, this.#roundTripMs),
    });
  }

  /** Closes the connection after the messages are sent. */
  end(): void {
    this.#socket.destroySoon();
  }

  close(): void {
    this.#socket.destroy();
  }

  /** Returns the lines that a chunk completes, and keeps the rest. Throws if a line is too long. */
  #completeLines(chunk: string): string[] {
    const lines = chunk.split('\n');
    lines[0] = this.#rest + lines[0];
    if (lines.some(({ length }) => length > this.#maxLine)) throw new Error('a message is too long');
    this.#rest = lines.pop() ?? '';
    return lines;
  }

  #allowSilence(): void {
    clearTimeout(this.#silence);
    clearImmediate(this.#check);
    this.#silence = undefined;
  }
}

/** Begins a connection. The server finds the key `psk` by `identity`, which is sent in the clear. */
export function connectWithKey(
  host: string,
  port: number,
  key: { identity: string; psk: Buffer },
): TLSSocket {
  secureContext ??= createSecureContext(TLS);
  return connect({ secureContext, host, port, pskCallback: () => key, checkServerIdentity: () => undefined });
}

export interface KeyedServerOptions {
  handshakeMs: number;
  /** Returns the key of a client, or null for an unknown one. */
  keyOf: (identity: string) => Buffer | null;
  /** Gets each connection before its handshake, to limit their number. */
  onConnection: (socket: Socket) => void;
  /** Takes over a connection whose client has proved that it has the key of `identity`. */
  accept: (identity: string, socket: TLSSocket) => void;
}

/** Accepts connections until the caller closes the server. Rejects if the port is in use. */
export async function listenWithKeys(port: number, options: KeyedServerOptions): Promise<Server> {
  const identities = new WeakMap<TLSSocket, string>();
  const pskCallback = (socket: TLSSocket, identity: string): Buffer | null => {
    identities.set(socket, identity);
    return options.keyOf(identity);
  };
  const server = createServer({ ...TLS, pskCallback, handshakeTimeout: options.handshakeMs }, (socket) => {
    // A resumed TLS session has no identity, because it skips `pskCallback`.
    const identity = identities.get(socket);
    if (identity === undefined || !server.listening) socket.destroy();
    else options.accept(identity, socket);
  });
  server.on('tlsClientError', (_error, socket) => socket.destroySoon());
  server.on('connection', options.onConnection);
  await once(server.listen(port), 'listening');
  return server.on('error', () => {}); // a connection was not accepted, for example without free descriptors
}
