/**
 * Opens and accepts the connections between agents of different clusters, which are links (cluster/link.ts). The key
 * of a link comes from the secret of two connected clusters, or from that of a token while they connect. session.ts and
 * joining.ts define the messages.
 */
import { createHmac } from 'node:crypto';
import { once } from 'node:events';
import type { Socket } from 'node:net';
import type { Server } from 'node:tls';
import { distantTimeout, monotonicClock } from '../../base/core/index.ts';
import { connectWithKey, Link, listenWithKeys } from '../../cluster/index.ts';

const HANDSHAKE_MS = 3_000;
/** The time that a caller at any distance has for its handshake. */
const ACCEPT_MS = 10_000;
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
  const identity = `${caller.kind} ${caller.name}`;
  const socket = connectWithKey(host, port, { identity, psk: linkKey(secret, caller) });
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

function parseCaller(identity: string): Caller | undefined {
  const [kind, name = ''] = identity.split(' ');
  return kind === 'peer' || kind === 'token' ? { kind, name } : undefined;
}

/** Accepts connections until the caller closes the server. Rejects if the port is in use. */
export function listen(port: number, reception: Reception): Promise<Server> {
  const unknown = new Map<string, { socket: Socket; since: number }>();
  const endOf = ({ remoteAddress, remotePort }: Socket): string => `${remoteAddress} ${remotePort}`;
  return listenWithKeys(port, {
    handshakeMs: ACCEPT_MS,
    keyOf: (identity) => {
      const caller = parseCaller(identity);
      const secret = caller && reception.secretOf(caller);
      return caller === undefined || secret === undefined ? null : linkKey(secret, caller);
    },
    onConnection: (socket) => {
      const end = endOf(socket);
      unknown.set(end, { socket, since: monotonicClock.now() });
      socket.once('close', () => unknown.delete(end));
      if (unknown.size > MAX_UNKNOWN) unknown.values().next().value?.socket.destroy();
    },
    accept: (identity, socket) => {
      const roundTripMs = roundTripOfHandshake(unknown.get(endOf(socket))?.since);
      unknown.delete(endOf(socket));
      reception.accept(parseCaller(identity)!, new Link(socket, roundTripMs));
    },
  });
}
