/**
 * The limits on handshake time, headers and connections of the proxy that enforces rules on HTTP requests and TLS
 * server names. They are here because that proxy can be HAProxy or Envoy, and both configurations use them.
 */
import { readFileSync } from 'node:fs';
import { SLOTS, TERMINATING } from './engine.ts';

/** How long a client may take for its first message on a port whose TLS server names are checked. */
export const HELLO_MS = 10_000;

/**
 * @limit L7 | headers of one HTTP request or response, on a port with HTTP rules | weir's proxy refuses a message with
 * more headers, even if a rule allows the request. Make the client or server send fewer.
 */
export const MAX_HEADERS = 2_048;

/**
 * Returns how many connections the proxy accepts if it may open `maxFiles` files: in all, in one slot, and from one
 * client address.
 */
export function connectionLimits(maxFiles: number): Record<'all' | 'slot' | 'client', number> {
  // Each listener has a socket for IPv4 and one for IPv6. Each connection needs two: to the client, and to the server.
  const listeners = 2 * (SLOTS.http.count + SLOTS.tls.count + TERMINATING.count);
  const all = Math.floor((Math.min(maxFiles, 65_536) - listeners - 200) / 2);
  return { all, slot: Math.floor(all / 2), client: Math.floor(all / 8) };
}

/** Returns the agent's limit of open files, which a proxy inherits. */
export function fileLimit(): number {
  return Number(
    /^Max open files +\S+ +(\d+)/m.exec(readFileSync('/proc/self/limits', 'utf8'))?.[1] ?? Infinity,
  );
}
