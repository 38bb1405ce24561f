/** Gives requests on port 80 to the upstream proxy with their whole URL. Proxies usually refuse CONNECT to that port. */
import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import { pipeline } from 'node:stream';
import { http } from '../../../base/core/index.ts';
import { answerProblem, errorProblem, MAX_HEAD_BYTES, type Problem, requestTo } from './proxy-request.ts';
import type { Target } from './proxy-request.ts';
import { reset, tunnel } from './tunnel.ts';

/** They concern only one connection. This server answers `Expect` itself. */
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

const targets = new WeakMap<object, Target>();
const server = http
  .createServer(
    { maxHeaderSize: MAX_HEAD_BYTES, requestTimeout: 0, keepAliveTimeout: 0, requireHostHeader: false },
    (request, response) => orClose(response, () => forward(request, response, targets.get(request.socket)!)),
  )
  .on('upgrade', (request, _, early) => upgrade(request, early, targets.get(request.socket)!));
server.maxHeadersCount = 0;
// a client may close its sending side, and still want the answer
Object.assign(server, { httpAllowHalfOpen: true });

/** Serves the requests of a connection until it ends. */
export function servePlainHttp(client: Socket, target: Target): void {
  targets.set(client, target);
  server.emit('connection', client);
  client.resume();
}

/** The proxy replaces the host by that of the URL, so rules would have checked another request than the site gets. */
function isForTarget({ headers: { host } }: IncomingMessage, { name }: Target): boolean {
  return host === undefined || host.toLowerCase().replace(/\.?(:80)?$/, '') === name;
}

function forward(request: IncomingMessage, response: ServerResponse, target: Target): void {
  const { method = '', url = '', rawHeaders } = request;
  const path = url.replace(AUTHORITY, '') || '/';
  if (!isForTarget(request, target)) return answer(response, 421, `this address is that of ${target.name}`);
  // the proxy's answer to TRACE would show its credentials
  if (method === 'TRACE' || !path.startsWith('/'))
    return answer(response, 501, 'this request cannot pass the upstream proxy');
  const headers = ['Host', target.name, ...without(rawHeaders, 'host'), 'Connection', 'close'];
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
    if (statusCode < 200 || isOfProxy(received))
      return fail(answerProblem(target, received), statusCode === 403 ? 403 : 502);
    target.onSuccess();
    orClose(response, () =>
      response.writeHead(statusCode, without(received.rawHeaders, 'transfer-encoding')).flushHeaders(),
    );
    pipeline(received, response, () => {}); // an error destroys both
  });
  response.on('close', () => {
    request.unpipe(sent).resume();
    sent.destroy();
  });
  request.pipe(sent);
}

/** Node.js throws for some headers that it has read itself, which must not end the process. */
function orClose(response: ServerResponse, work: () => void): void {
  try {
    work();
  } catch {
    response.destroy();
  }
}

/** Whether an answer is an error page of the proxy. Some of these quote the request with its credentials. */
function isOfProxy({ statusCode = 0, headers }: IncomingMessage): boolean {
  if (statusCode === 407 || headers['x-squid-error'] !== undefined) return true;
  return statusCode >= 400 && /^(tinyproxy|squid)\b/i.test(String(headers['server']));
}

/** A WebSocket needs a tunnel, as in browsers. */
function upgrade(request: IncomingMessage, early: Buffer, target: Target): void {
  const { method, url, httpVersion, rawHeaders, socket } = request;
  if (!isForTarget(request, target)) return reset(socket);
  const fields = rawHeaders.map((text, at) => (at % 2 === 0 ? `${text}: ` : `${text}\r\n`)).join('');
  const head = Buffer.from(`${method} ${url} HTTP/${httpVersion}\r\n${fields}\r\n`, 'latin1');
  tunnel(socket.pause(), target, Buffer.concat([head, early]));
}

/** Returns names and values in turn, without those of one connection and `name`. */
function without(raw: readonly string[], name: string): string[] {
  const dropped = new Set([...HOP_BY_HOP, name]);
  return raw.filter((_, at) => !dropped.has(raw[at - (at % 2)]!.toLowerCase()));
}

/** Node.js throws for a path with control characters. */
function encodeBytes(path: string): string {
  return path.replaceAll(/[^!-\xff]/g, (character) => encodeURIComponent(character));
}

function answer(response: ServerResponse, status: number, text: string): void {
  response.writeHead(status, { 'Content-Type': 'text/plain' }).end(`weir: ${text}\r\n`);
}
