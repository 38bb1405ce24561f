/**
 * Connections between agents of different clusters: lines of JSON, over TLS with a pre-shared key. Such a connection is
 * called a link. Its key comes from the secret of two connected clusters, or from that of a token while they connect.
 * session.ts and joining.ts define the messages.
 */
import { createHmac } from 'node:crypto';
import { once } from 'node:events';
import type { Socket } from 'node:net';
import { connect, createServer } from 'node:tls';
import type { Server, TLSSocket } from 'node:tls';
import { distantTimeout, Listeners, monotonicClock } from '../../base/core/index.ts';
import { keepAlive } from '../../base/kernel/index.ts';

/**
 * The version is limited to TLS 1.2, because TLS 1.3 would also accept a server with a certificate instead of the
 * pre-shared key.
 */
const TLS = { ciphers: 'ECDHE-PSK-CHACHA20-POLY1305', maxVersion: 'TLSv1.2' } as const;
const HANDSHAKE_MS = 3_000;
/** The time that a caller at any distance has for its handshake. */
const ACCEPT_MS = 10_000;
/** The maximum length of one message, in characters. */
const MAX_LINE = 1 << 20;
/** The maximum number of unsent bytes for a receiver that does not read. */
const MAX_UNSENT = 64 << 20;
/**
 * The maximum number of connections that have not authenticated yet. Any machine can open them, so the oldest ones are
 * closed.
 */
const MAX_UNKNOWN = 256;

/** The client of a connection: a connected cluster by its name, or the holder of a token by the token's ID. */
export interface Caller {
  kind: 'peer' | 'token';
  name: string;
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

  /** The limits on silence grow with `roundTripMs`. */
  constructor(socket: TLSSocket, roundTripMs = 0) {
    this.#roundTripMs = roundTripMs;
    this.#socket = socket.setNoDelay().setEncoding('utf8');
    this.address = (socket.remoteAddress ?? '').replace(/^::ffff:/, '');
    socket.on('error', () => socket.destroy());
  }

  /** The number of bytes that are not sent yet, or belong to an incomplete incoming message. */
  get buffered(): number {
    return this.#socket.writableLength + this.#rest.length;
  }

  /** Queues a message. Closes the link instead if the receiver is too far behind. */
  send(message: object): void {
    this.onTraffic.emit();
    if (this.#socket.writableLength > MAX_UNSENT) this.close();
    else if (this.#socket.writable) this.#socket.write(`${JSON.stringify(message)}\n`);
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
        const lines = String(chunk).split('\n');
        lines[0] = this.#rest + lines[0];
        this.#rest = lines.pop() ?? '';
        if (this.#rest.length > MAX_LINE) throw new Error('a message is too long');
        for (const line of lines) yield JSON.parse(line);
      }
    } finally {
      this.#allowSilence();
    }
  }

  /** Replaces the `silenceMs` of `messages`, from now on. */
  limitSilence(silenceMs: number): void {
    this.#allowSilence();
    const end = (): void => void this.#socket.destroy(new Error('no answer'));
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

  #allowSilence(): void {
    clearTimeout(this.#silence);
    clearImmediate(this.#check);
    this.#silence = undefined;
  }
}

/**
 * Derives the key of a link from the secret and the caller's name. The two directions have different keys, so an
 * attacker cannot redirect a host's connection to a host of its own cluster.
 */
function linkKey(secret: string, { kind, name }: Caller): Buffer {
  return createHmac('sha256', secret).update(`${kind} ${name}`).digest();
}

/** Estimates the round trip from a TLS handshake that has just ended, and has taken up to two of them. */
function roundTripOfHandshake(startedAt = monotonicClock.now()): number {
  return (monotonicClock.now() - startedAt) / 2;
}

/** Why `dial` has failed: nothing listens, no answer, or the other end does not accept the key. */
export type DialFailure = 'refused' | 'blocked' | 'rejected';

/** Opens a link as `caller`. It resolves to the kind of failure instead of rejecting. */
export async function dial(
  { address: host, port }: { address: string; port: number },
  caller: Caller,
  secret: string,
): Promise<Link | DialFailure> {
  const socket = connect({
    ...TLS,
    host,
    port,
    pskCallback: () => ({ psk: linkKey(secret, caller), identity: `${caller.kind} ${caller.name}` }),
    checkServerIdentity: () => undefined,
  });
  try {
    const start = monotonicClock.now();
    await once(socket, 'connect', { signal: AbortSignal.timeout(HANDSHAKE_MS) });
    const connectedAt = monotonicClock.now();
    await once(socket, 'secureConnect', {
      signal: AbortSignal.timeout(distantTimeout(HANDSHAKE_MS, connectedAt - start)),
    });
    return new Link(socket, roundTripOfHandshake(connectedAt));
  } catch (error) {
    socket.on('error', () => {}).destroy();
    const { code = '' } = error as NodeJS.ErrnoException;
    if (code.startsWith('ERR_SSL')) return 'rejected';
    return code === 'ECONNREFUSED' || code === 'ECONNRESET' ? 'refused' : 'blocked';
  }
}

export interface Reception {
  /** Returns the secret of a caller, or undefined for an unknown one. */
  secretOf(caller: Caller): string | undefined;
  /** Takes over a link whose other end has proved that it has the secret. */
  accept(caller: Caller, link: Link): void;
}

/** Accepts connections until the caller closes the server. Rejects if the port is in use. */
export async function listen(port: number, reception: Reception): Promise<Server> {
  const callers = new WeakMap<TLSSocket, Caller>();
  const unknown = new Map<string, { socket: Socket; since: number }>();
  const endOf = ({ remoteAddress, remotePort }: Socket): string => `${remoteAddress} ${remotePort}`;
  const pskCallback = (socket: TLSSocket, identity: string): Buffer | null => {
    const [kind, name = ''] = identity.split(' ');
    if (kind !== 'peer' && kind !== 'token') return null;
    const secret = reception.secretOf({ kind, name });
    if (secret === undefined) return null;
    callers.set(socket, { kind, name });
    return linkKey(secret, { kind, name });
  };
  const server = createServer({ ...TLS, pskCallback, handshakeTimeout: ACCEPT_MS }, (socket) => {
    const roundTripMs = roundTripOfHandshake(unknown.get(endOf(socket))?.since);
    unknown.delete(endOf(socket));
    const caller = callers.get(socket); // A resumed TLS session has no caller, because it skips `pskCallback`.
    if (caller === undefined || !server.listening) socket.destroy();
    else reception.accept(caller, new Link(socket, roundTripMs));
  });
  server.on('tlsClientError', (_error, socket) => socket.destroySoon());
  server.on('connection', (socket: Socket) => {
    const end = endOf(socket);
    unknown.set(end, { socket, since: monotonicClock.now() });
    socket.once('close', () => unknown.delete(end));
    if (unknown.size > MAX_UNKNOWN) unknown.values().next().value?.socket.destroy();
  });
  await once(server.listen(port), 'listening');
  return server.on('error', () => {}); // a connection was not accepted, for example without free descriptors
}
