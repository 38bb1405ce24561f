/**
 * Relays a container's plain HTTP requests (port 80) through an upstream proxy. Other ports get a CONNECT tunnel, but
 * proxies usually refuse CONNECT to port 80. So this file parses each request, and sends it to the proxy with an
 * absolute URL.
 *
 * The container does not know of the proxy. It connects to an address that stands for a DNS name, and connector.ts
 * passes the connection here, with that name as its `Target`. For example, `GET /a` to the address of example.com
 * becomes `GET http://example.com/a`. No response may show the proxy's credentials to the container.
 */
import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import { pipeline } from 'node:stream';
import { http } from '../../../base/core/index.ts';
import { answerProblem, errorProblem, MAX_HEAD_BYTES, type Problem, requestTo } from './proxy-request.ts';
import type { Target } from './proxy-request.ts';
import { reset, tunnel } from './tunnel.ts';

/** The headers that are not forwarded, because they concern only one connection. This server answers `Expect` itself. */
const HOP_BY_HOP = [
  'connection',
  'keep-alive',
  'proxy-connection',
  'proxy-authorization',
  'te',
  'trailer',
  'expect',
];
const AUTHORITY = /^http:\/\/[^/?]*/i;

/** The destination of each client's socket. */
const targets = new WeakMap<object, Target>();
/** An HTTP server that never listens: `servePlainHttp` gives it connections, so that Node.js parses their requests. */
const server = http
  .createServer(
    { maxHeaderSize: MAX_HEAD_BYTES, requestTimeout: 0, keepAliveTimeout: 0, requireHostHeader: false },
    (request, response) =>
      closeOnThrow(response, () => forward(request, response, targets.get(request.socket)!)),
  )
  .on('upgrade', (request, _, early) => upgrade(request, early, targets.get(request.socket)!));
server.maxHeadersCount = 0;
// A client may close its sending side, and still expect the response.
Object.assign(server, { httpAllowHalfOpen: true });

/** Serves the requests of a connection until it ends. */
export function servePlainHttp(client: Socket, target: Target): void {
  targets.set(client, target);
  server.emit('connection', client);
  client.resume();
}

/**
 * Returns whether the Host header names the target. The upstream proxy replaces it with the host of the URL, so
 * otherwise the rules would have checked a different request than the server gets.
 */
function isForTarget({ headers: { host } }: IncomingMessage, { name }: Target): boolean {
  return host === undefined || host.toLowerCase().replace(/\.?(:80)?$/, '') === name;
}

function forward(request: IncomingMessage, response: ServerResponse, target: Target): void {
  const { method = '', url = '', rawHeaders } = request;
  const path = url.replace(AUTHORITY, '') || '/';
  if (!isForTarget(request, target)) return answer(response, 421, `this address is that of ${target.name}`);
  // The proxy's response to TRACE would show its credentials.
  if (method === 'TRACE' || !path.startsWith('/'))
    return answer(response, 501, 'this request cannot pass the upstream proxy');
  const headers = ['Host', target.name, ...forwardedHeaders(rawHeaders, 'host'), 'Connection', 'close'];
  const fail = (problem: Problem, status = 502): void => {
    if (response.headersSent || response.destroyed) return;
    target.onFailure(problem);
    answer(response, status, problem.reason);
  };
  const sent = requestTo(target.proxy, method, `http://${target.name}${encodeBytes(path)}`, headers);
  sent.on('error', (error) => fail(errorProblem(target.proxy, error)));
  sent.on('upgrade', (received, socket) => {
    socket.destroy();
    fail(answerProblem(target, received));
  });
  sent.on('response', (received) => {
    const { statusCode = 0 } = received;
    if (statusCode < 200 || isProxyErrorPage(received))
      return fail(answerProblem(target, received), statusCode === 403 ? 403 : 502);
    target.onSuccess();
    closeOnThrow(response, () =>
      response
        .writeHead(statusCode, forwardedHeaders(received.rawHeaders, 'transfer-encoding'))
        .flushHeaders(),
    );
    pipeline(received, response, () => {}); // An error destroys both streams.
  });
  response.on('close', () => {
    request.unpipe(sent).resume();
    sent.destroy();
  });
  request.pipe(sent);
}

/**
 * Runs `work`, and closes the response if it throws. Node.js refuses to write some headers that it has read itself,
 * which must not end the process.
 */
function closeOnThrow(response: ServerResponse, work: () => void): void {
  try {
    work();
  } catch {
    response.destroy();
  }
}

/** Whether an answer is an error page of the proxy. Some of these quote the request with its credentials. */
function isProxyErrorPage({ statusCode = 0, headers }: IncomingMessage): boolean {
  if (statusCode === 407 || headers['x-squid-error'] !== undefined) return true;
  return statusCode >= 400 && /^(tinyproxy|squid)\b/i.test(String(headers['server']));
}

/**
 * Forwards an upgrade request, such as for a WebSocket, through a CONNECT tunnel, as browsers do. `early` has the bytes
 * that the client has sent after the headers.
 */
function upgrade(request: IncomingMessage, early: Buffer, target: Target): void {
  const { method, url, httpVersion, rawHeaders, socket } = request;
  if (!isForTarget(request, target)) return reset(socket);
  const fields = rawHeaders.map((text, at) => (at % 2 === 0 ? `${text}: ` : `${text}\r\n`)).join('');
  const head = Buffer.from(`${method} ${url} HTTP/${httpVersion}\r\n${fields}\r\n`, 'latin1');
  tunnel(socket.pause(), target, Buffer.concat([head, early]));
}

/** Returns raw headers (names and values in turn) without the hop-by-hop headers and without `name`. */
function forwardedHeaders(raw: readonly string[], name: string): string[] {
  const dropped = new Set([...HOP_BY_HOP, name]);
  return raw.filter((_, at) => !dropped.has(raw[at - (at % 2)]!.toLowerCase()));
}

/** Percent-encodes the control characters and spaces of a path, for which Node.js would throw. */
function encodeBytes(path: string): string {
  return path.replaceAll(/[^!-\xff]/g, (character) => encodeURIComponent(character));
}

function answer(response: ServerResponse, status: number, text: string): void {
  response.writeHead(status, { 'Content-Type': 'text/plain' }).end(`weir: ${text}\r\n`);
}
