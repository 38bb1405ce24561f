/**
 * The web server of `weir ui`, which shows a live map of the containers' traffic in the browser. A browser cannot reach
 * the agent's Unix socket, so this server listens on loopback, serves the files of the page, and forwards a fixed list
 * of read-only calls to the agent. A flow is one of the agent's reports of traffic, with its verdict.
 *
 * Other users of the host, and other websites in the browser, can reach the port too. So each path starts with a random
 * token, and the Host header must name loopback. The token is not a cookie, because browsers send cookies to every
 * port.
 */
import { randomBytes, timingSafeEqual } from 'node:crypto';
import { once } from 'node:events';
import { readFile } from 'node:fs/promises';
import type { IncomingMessage, ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { type Client, CommandError } from '../base/command/index.ts';
import type { api } from '../base/core/index.ts';
import { READS } from '../features/page/index.ts';

/** scripts/runtime-files finds the files by these paths. */
const FILES = new Map([
  ['', { path: '../page/index.html', type: 'text/html' }],
  ['app.js', { path: '../page/app.js', type: 'text/javascript' }],
  ['style.css', { path: '../page/style.css', type: 'text/css' }],
  ['licenses.txt', { path: '../page/licenses.txt', type: 'text/plain' }],
]);

const FLOWS: api.FlowQuery = { follow: true, last: 5000 };
const DENIALS: api.FlowQuery = { allow: [{ verdict: ['DROPPED', 'AUDIT'] }], last: 5000 };

/** Matches a Host header that names loopback. It accepts any port, because an SSH tunnel may use another one. */
const LOOPBACK = /^(127\.0\.0\.1|localhost|\[::1\])(:\d+)?$/i;
const HEADERS = {
  'content-security-policy':
    "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src data:; " +
    "base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'",
  'cross-origin-opener-policy': 'same-origin',
  'cross-origin-resource-policy': 'same-origin',
  'referrer-policy': 'no-referrer',
  'x-content-type-options': 'nosniff',
  'cache-control': 'no-store',
};

export interface PageServer {
  url: string;
  port: number;
  close(): void;
}

function send(response: ServerResponse, status: number, body: string | Buffer, type = 'text/plain'): void {
  response.writeHead(status, { ...HEADERS, 'content-type': `${type}; charset=utf-8` }).end(body);
}

/** Whether a record is a flow, and not a note on missed flows (`lost`) or on the connection to a host (`host`). */
const isFlow = (record: api.FlowRecord): record is api.Flow =>
  record.type !== 'lost' && record.type !== 'host';

/**
 * Yields the recent flows, and then new ones as they arrive. Before these, it yields the denials that are older than the
 * first recent flow, so that much allowed traffic does not push them out of the page.
 */
async function* pageRecords(client: Client, signal: AbortSignal): AsyncGenerator<object[]> {
  const query = (body: api.FlowQuery): AsyncGenerator<api.FlowRecord[]> =>
    client.batches('flows', { body }, signal);
  let hasSentOlderDenials = false;
  for await (const records of query(FLOWS)) {
    const time: string | undefined = hasSentOlderDenials ? undefined : records.find(isFlow)?.time;
    if (time !== undefined) {
      hasSentOlderDenials = true;
      for await (const older of query({ ...DENIALS, until: time }))
        yield older.filter((record) => isFlow(record) && record.time < time);
    }
    yield records;
  }
}

/**
 * Streams flows to the browser until the agent or the browser closes the connection. It reads from the agent only as fast
 * as the browser receives, so the agent counts the flows that a slow browser misses.
 */
async function streamFlows(client: Client, response: ServerResponse): Promise<void> {
  const closed = new AbortController();
  response.once('close', () => closed.abort());
  await client.call('getVersion'); // without an agent, the page gets the reason instead of an empty stream
  // with `weir-time`, the page corrects for a browser whose clock differs from the host's
  response.writeHead(200, { ...HEADERS, 'content-type': 'application/x-ndjson', 'weir-time': Date.now() });
  response.flushHeaders();
  for await (const records of pageRecords(client, closed.signal)) {
    const lines = records.map((record) => `${JSON.stringify(record)}\n`).join('');
    if (!response.write(lines)) await once(response, 'drain', { signal: closed.signal });
  }
  response.end();
}

async function serve(client: Client, path: string, query: string, response: ServerResponse): Promise<void> {
  const [file, call] = [FILES.get(path), READS.get(path)];
  if (path === 'v1/flows') return streamFlows(client, response);
  if (file !== undefined)
    return send(response, 200, await readFile(new URL(file.path, import.meta.url)), file.type);
  if (call === undefined) return send(response, 404, 'weir ui does not serve this path\n');
  const answer = await call(client, new URLSearchParams(query));
  send(response, 200, JSON.stringify(answer), 'application/json');
}

function matchesToken(given: string, token: string): boolean {
  const [a, b] = [Buffer.from(given), Buffer.from(token)];
  return a.length === b.length && timingSafeEqual(a, b);
}

function handle(client: Client, token: string, request: IncomingMessage, response: ServerResponse): void {
  const [, given = '', path, query = ''] =
    /^\/([^/?]*)(?:\/([^?]*))?(?:\?(.*))?$/.exec(request.url ?? '') ?? [];
  if (!LOOPBACK.test(request.headers.host ?? '') || !matchesToken(given, token))
    return send(response, 403, 'Open the whole address that weir ui has printed; it is new at each start\n');
  if (request.method !== 'GET') return send(response, 405, 'weir ui only reads\n');
  if (path === undefined) return void response.writeHead(307, { ...HEADERS, location: `/${token}/` }).end();
  serve(client, path, query, response).catch((error: Error) => {
    if (response.headersSent) response.end();
    else send(response, 502, `${error.message}\n`);
  });
}

/** Starts the server on 127.0.0.1. Port 0 chooses a free port. Throws CommandError if the port cannot be opened. */
export async function servePage(client: Client, wanted: number): Promise<PageServer> {
  const { createServer } = process.getBuiltinModule('node:http'); // see base/core/listen.ts
  const token = randomBytes(16).toString('hex');
  const server = createServer((request, response) => handle(client, token, request, response));
  await once(server.listen(wanted, '127.0.0.1'), 'listening').catch(({ code }: NodeJS.ErrnoException) => {
    const why = code === 'EADDRINUSE' ? 'it is in use' : code;
    throw new CommandError(`cannot listen on port ${wanted}: ${why}`, {
      hint: 'choose another one, or omit --port',
    });
  });
  const { port } = server.address() as AddressInfo;
  const close = (): void => server.close().closeAllConnections();
  return { url: `http://127.0.0.1:${port}/${token}/`, port, close };
}
