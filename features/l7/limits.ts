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
 * @limit L7 | open connections of one container through the HTTP proxy, which include those to allowed names on ports 80
 * and 443 | The container's further connections are reset, and `weir status` warns. Make its program close or reuse
 * connections. The limit is [lower](l7.md#limits) if the agent may open fewer than 30,000 files.
 */
export const CLIENT_CONNECTIONS = 10_240;
/** The proxy has space for this many clients at their limit, if it may open enough files. Each file costs it memory. */
const FULL_CLIENTS = 8;

/**
 * Returns how many connections the proxy accepts if it may open `maxFiles` files: in all, in one slot, and from one
 * client address. A client and a slot always leave some for the others.
 */
export function connectionLimits(maxFiles: number): Record<'all' | 'slot' | 'client', number> {
  // Each listener has a socket for IPv4 and one for IPv6. Each connection needs two: to the client, and to the server.
  const listeners = 2 * (SLOTS.http.count + SLOTS.tls.count + TERMINATING.count);
  const all = Math.min(Math.floor((maxFiles - listeners - 200) / 2), FULL_CLIENTS * CLIENT_CONNECTIONS);
  const client = Math.min(CLIENT_CONNECTIONS, Math.floor((all * 3) / 4));
  return { all, slot: Math.floor(Math.max(all / 2, (client * 7) / 6)), client };
}

/** Returns the agent's limit of open files, which a proxy inherits. */
export function fileLimit(): number {
  return Number(
    /^Max open files +\S+ +(\d+)/m.exec(readFileSync('/proc/self/limits', 'utf8'))?.[1] ?? Infinity,
  );
}
