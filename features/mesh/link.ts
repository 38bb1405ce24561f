/** Connections between agents of different clusters: lines of JSON, over TLS with a pre-shared key. */
import { createHmac } from 'node:crypto';
import { once } from 'node:events';
import type { Socket } from 'node:net';
import { connect, createServer } from 'node:tls';
import type { Server, TLSSocket } from 'node:tls';
import { Listeners } from '../../base/core/index.ts';
import { keepAlive } from '../../base/kernel/index.ts';

/** TLS 1.3 would also accept a server that has a certificate in place of the key. */
const TLS = { ciphers: 'ECDHE-PSK-CHACHA20-POLY1305', maxVersion: 'TLSv1.2' } as const;
const HANDSHAKE_MS = 3_000;
/** Characters of one message. */
const MAX_LINE = 1 << 20;
/** Bytes that wait for a receiver which does not read. */
const MAX_UNSENT = 64 << 20;
/** Connections that have not shown a key yet. Anyone can open them, so the oldest ones are closed. */
const MAX_UNKNOWN = 256;

/** Who opens a connection: a connected cluster by its name, or the holder of a token by the token's id. */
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
  #silence: NodeJS.Timeout | undefined;
  #check: NodeJS.Immediate | undefined;

  constructor(socket: TLSSocket) {
    this.#socket = socket.setNoDelay().setEncoding('utf8');
    this.address = (socket.remoteAddress ?? '').replace(/^::ffff:/, '');
    socket.on('error', () => socket.destroy());
  }

  /** Bytes that wait to be sent, or for the rest of their message. */
  get buffered(): number {
    return this.#socket.writableLength + this.#rest.length;
  }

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
    // the timers of a stalled process run before it reads what has arrived
    const check = (): void => void (this.#check = setImmediate(() => (this.#check = setImmediate(end))));
    this.#silence = setTimeout(check, silenceMs).unref();
  }

  /**
   * Allows silence, and lets the kernel end the connection if the other host acknowledges nothing for `timeoutMs`. That time
   * starts again with the first message that is lost.
   */
  keepAlive(timeoutMs: number): void {
    this.#allowSilence();
    keepAlive(this.#socket, { idleMs: timeoutMs / 2, timeoutMs });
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

/** A cluster's own key is not accepted from a caller, so nobody can lead a host to one of its own cluster. */
function linkKey(secret: string, { kind, name }: Caller): Buffer {
  return createHmac('sha256', secret).update(`${kind} ${name}`).digest();
}

/** Why `dial` has failed: nothing listens, no answer, or the other end does not accept the key. */
export type DialFailure = 'refused' | 'blocked' | 'rejected';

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
    await once(socket, 'secureConnect', { signal: AbortSignal.timeout(HANDSHAKE_MS) });
    return new Link(socket);
  } catch (error) {
    socket.on('error', () => {}).destroy();
    const { code = '' } = error as NodeJS.ErrnoException;
    if (code.startsWith('ERR_SSL')) return 'rejected';
    return code === 'ECONNREFUSED' || code === 'ECONNRESET' ? 'refused' : 'blocked';
  }
}

export interface Reception {
  /** Returns undefined for an unknown caller. */
  secretOf(caller: Caller): string | undefined;
  /** Gets a link whose other end has the secret. */
  accept(caller: Caller, link: Link): void;
}

/** Accepts connections until the caller closes the server. Rejects if the port is in use. */
export async function listen(port: number, reception: Reception): Promise<Server> {
  const callers = new WeakMap<TLSSocket, Caller>();
  const unknown = new Map<string, Socket>();
  const endOf = ({ remoteAddress, remotePort }: Socket): string => `${remoteAddress} ${remotePort}`;
  const pskCallback = (socket: TLSSocket, identity: string): Buffer | null => {
    const [kind, name = ''] = identity.split(' ');
    if (kind !== 'peer' && kind !== 'token') return null;
    const secret = reception.secretOf({ kind, name });
    if (secret === undefined) return null;
    callers.set(socket, { kind, name });
    return linkKey(secret, { kind, name });
  };
  const server = createServer({ ...TLS, pskCallback, handshakeTimeout: HANDSHAKE_MS }, (socket) => {
    unknown.delete(endOf(socket));
    const caller = callers.get(socket); // a resumed session has none
    if (caller === undefined || !server.listening) socket.destroy();
    else reception.accept(caller, new Link(socket));
  });
  server.on('tlsClientError', (_error, socket) => socket.destroySoon());
  server.on('connection', (socket: Socket) => {
    const end = endOf(socket);
    unknown.set(end, socket);
    socket.once('close', () => unknown.delete(end));
    if (unknown.size > MAX_UNKNOWN) unknown.values().next().value?.destroy();
  });
  await once(server.listen(port), 'listening');
  return server.on('error', () => {}); // a connection was not accepted, for example without free descriptors
}
