/**
 * Sends a request to the upstream proxy, and adds the credentials. It also turns the proxy's errors and refusals into
 * reasons for `weir status` and `weir observe`. tunnel.ts uses it for CONNECT, and plain-http.ts for port 80.
 */
import type { ClientRequest, IncomingMessage } from 'node:http';
import { connect, isIPv6, type Socket } from 'node:net';
import { http } from '../../../base/core/index.ts';
import type { Failure, ProxyAccess } from './control.ts';

const CONNECT_MS = 10_000;
const KEEP_ALIVE_MS = 60_000;
export const MAX_HEAD_BYTES = 64 * 1024;
/** The authentication schemes that weir does not support, and names in its advice. */
const OTHER_SCHEMES = ['Negotiate', 'NTLM', 'Digest'];

/** A failure. The cause `site` affects only one server, and `connection` and `credentials` affect all. */
export type Problem = Pick<Failure, 'reason' | 'cause'>;

/** The server that a container's connection is for, and the upstream proxy that leads there. */
export interface Target {
  name: string;
  port: number;
  proxy: ProxyAccess;
  onSuccess(): void;
  onFailure(problem: Problem): void;
}

/** Returns `host:port`, without credentials. */
export function proxyAddress({ host, port }: ProxyAccess): string {
  return `${isIPv6(host) ? `[${host}]` : host}:${port}`;
}

/** Connects to the upstream proxy. The socket gets an error if the proxy does not accept it in time. */
export function connectTo({ host, port }: ProxyAccess, timeoutMs = CONNECT_MS): Socket {
  const socket = connect({ host, port, allowHalfOpen: true, noDelay: true });
  const timer = setTimeout(() => socket.destroy(new Error('timed out')), timeoutMs);
  for (const event of ['connect', 'close']) socket.once(event, () => clearTimeout(timer));
  return socket.setKeepAlive(true, KEEP_ALIVE_MS);
}

/** Starts a request on a connection of its own. `headers` are names and values in turn. */
export function requestTo(
  proxy: ProxyAccess,
  method: string,
  path: string,
  headers: string[],
): ClientRequest {
  const basic = proxy.credentials && `Basic ${Buffer.from(proxy.credentials).toString('base64')}`;
  const sent = http.request({
    method,
    path,
    maxHeaderSize: MAX_HEAD_BYTES,
    createConnection: () => connectTo(proxy),
    headers: basic ? [...headers, 'Proxy-Authorization', basic] : headers,
  });
  sent.maxHeadersCount = 0;
  return sent;
}

/** Explains an error on the connection to the proxy. */
export function errorProblem(proxy: ProxyAccess, error: NodeJS.ErrnoException): Problem {
  const { code = error.message, syscall } = error;
  const subject = `the upstream proxy ${proxyAddress(proxy)}`;
  // These codes come from the HTTP parser of Node.js.
  if (code.startsWith('HPE_')) return { cause: 'site', reason: `${subject} has sent no valid HTTP answer` };
  if (code === 'ECONNRESET' || code === 'EPIPE')
    return { cause: 'site', reason: `${subject} has closed the connection without an answer` };
  const what = syscall === 'getaddrinfo' ? 'has a name that this host cannot resolve' : 'cannot be reached';
  return { cause: 'connection', reason: `${subject} ${what} (${code})` };
}

/** Explains a refusal. It quotes no text of the proxy, which may contain the credentials. */
export function answerProblem({ proxy, name, port }: Target, answer: IncomingMessage): Problem {
  const { statusCode: status = 0, headers } = answer;
  const subject = `the upstream proxy ${proxyAddress(proxy)}`;
  const text = `${status} ${http.STATUS_CODES[status] ?? ''}`.trim();
  // tinyproxy answers a wrong password with 401.
  if (status !== 407 && status !== 401)
    return { cause: 'site', reason: `${subject} answers ${text} for ${name}:${port}` };
  const offered = (headers['proxy-authenticate'] ?? '').toLowerCase();
  const others = OTHER_SCHEMES.filter((scheme) => offered.includes(scheme.toLowerCase()));
  const advice =
    others.length > 0 && !offered.includes('basic')
      ? `it demands ${others.join(' or ')}, and weir has only Basic authentication`
      : proxy.credentials === undefined
        ? 'set upstream-proxy-credentials'
        : 'it does not accept the user or the password';
  return { cause: 'credentials', reason: `${subject} answers ${status}: ${advice}` };
}
