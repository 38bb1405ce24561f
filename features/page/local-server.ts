/**
 * The web server of `weir ui`, which shows the web page in the browser. A browser cannot reach
 * the agent's Unix socket, so this server listens on loopback, serves the files of the page, and forwards a fixed list
 * of read-only calls to the agent.
 *
 * Other users of the host, and other websites in the browser, can reach the port too. So each path starts with a random
 * token, and the Host header must name loopback. The token is not a cookie, because browsers send cookies to every
 * port.
 */
import { randomBytes, timingSafeEqual } from 'node:crypto';
import { once } from 'node:events';
import type { IncomingMessage, ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { type Client, CommandError } from '../../base/command/index.ts';
import { READS } from './calls.ts';
import { sendFile } from './files.ts';
import { streamFlows } from './flow-stream.ts';
import { send, sendJson, setHeaders } from './responses.ts';

/** Matches a Host header that names loopback. It accepts any port, because an SSH tunnel may use another one. */
const LOOPBACK = /^(127\.0\.0\.1|localhost|\[::1\])(:\d+)?$/i;

export interface PageServer {
  url: string;
  port: number;
  close(): void;
}

async function serve(client: Client, path: string, query: string, response: ServerResponse): Promise<void> {
  if (path === 'v1/flows') return streamFlows(client, response);
  if (path === 'session') return sendJson(response, { role: 'viewer', hasLogin: false });
  if (await sendFile(response, path)) return;
  const read = READS.get(path);
  if (read === undefined) return send(response, 404, 'weir ui does not serve this path\n');
  sendJson(response, await read(client, new URLSearchParams(query)));
}

function matchesToken(given: string, token: string): boolean {
  const [a, b] = [Buffer.from(given), Buffer.from(token)];
  return a.length === b.length && timingSafeEqual(a, b);
}

function handle(client: Client, token: string, request: IncomingMessage, response: ServerResponse): void {
  setHeaders(request, response);
  const [, given = '', path, query = ''] =
    /^\/([^/?]*)(?:\/([^?]*))?(?:\?(.*))?$/.exec(request.url ?? '') ?? [];
  if (!LOOPBACK.test(request.headers.host ?? '') || !matchesToken(given, token))
    return send(response, 403, 'Open the whole address that weir ui has printed; it is new at each start\n');
  if (request.method !== 'GET') return send(response, 405, 'weir ui only reads\n');
  if (path === undefined) return void response.writeHead(307, { location: `/${token}/` }).end();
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
