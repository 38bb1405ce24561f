/**
 * The HTTP side of the permanent page. It serves the files, and turns the page's requests into calls of the agent, each
 * with the token of the browser's cookie. It stores nothing, and the agent decides what a token may do (../gate.ts).
 */
import express, {
  type ErrorRequestHandler,
  type Express,
  type Request,
  type RequestHandler,
  type Router,
} from 'express';
import { rateLimit } from 'express-rate-limit';
import { Client, CommandError, printable } from '../../../base/command/index.ts';
import type { api } from '../../../base/core/index.ts';
import { CHANGES, READS } from '../calls.ts';
import { sendFile } from '../files.ts';
import { streamFlows } from '../flow-stream.ts';
import { send, sendJson, setHeaders } from '../responses.ts';
import { LoginCookie } from './login-cookie.ts';
import { CLIENT_HEADER, type ServerSettings, TOKEN_HEADER } from './protocol.ts';
import { requireOwnHost, requireOwnOrigin } from './same-site.ts';

/** Enough for a plan or a file of 5,000 entries. The agent has a limit for each route. */
const BODY_BYTES = 1024 * 1024;
/** The agent limits wrong passwords itself (../attempts.ts). This limit keeps a flood of attempts away from it. */
const LOGIN_REQUESTS = { limit: 30, windowMs: 60_000 };

/** The statuses for the agent's errors. All others get 400, and 502 stands for an agent that has not answered. */
const STATUSES: Record<string, number> = {
  LOGIN_REQUIRED: 401,
  PAGE_FORBIDDEN: 403,
  LOGIN_LIMITED: 429,
  INTERNAL: 500,
};

/** Returns a client of the agent that calls in the name of the request's login. */
type Connect = (request: Request) => Client;

/** `socket` is the agent's socket for this server. */
export function createApp(socket: string, settings: ServerSettings): Express {
  const url = settings.url === undefined ? undefined : new URL(settings.url);
  const prefix = url?.pathname ?? '/';
  const cookie = new LoginCookie(url);
  const connect: Connect = (request) =>
    new Client(socket, {
      [TOKEN_HEADER]: cookie.read(request) ?? '',
      [CLIENT_HEADER]: clientAddress(request),
    });
  return express()
    .disable('x-powered-by')
    .set('trust proxy', settings.proxies)
    .use((request, response, next) => {
      setHeaders(request, response);
      next();
    })
    .use(requireOwnHost(url), stripPrefix(prefix), serveFiles(prefix), requireOwnOrigin(url))
    .use(sessionRoutes(connect, cookie))
    .use('/v1', (request, response, next) => {
      if (cookie.read(request) === undefined) send(response, 401, 'log in first\n');
      else next();
    })
    .use('/v1', express.json({ limit: BODY_BYTES, inflate: false }), forwardCalls(connect))
    .use((_request, response) =>
      send(response, 404, 'the page does not have this path (check the prefix in page-url)\n'),
    )
    .use(respondWithError);
}

/** Returns the browser's address. A socket for both families reports an IPv4 client as an IPv6 address. */
function clientAddress({ ip = '' }: Pick<Request, 'ip'>): string {
  return ip.replace(/^::ffff:(?=\d+\.)|%.*/gi, '');
}

/** Removes the path prefix, unless the proxy has done so. */
function stripPrefix(prefix: string): RequestHandler {
  return (request, response, next) => {
    if (`${request.path}/` === prefix) return void response.writeHead(307, { location: prefix }).end();
    if (request.url.startsWith(prefix)) request.url = request.url.slice(prefix.length - 1);
    next();
  };
}

function serveFiles(prefix: string): RequestHandler {
  return async ({ method, path }, response, next) => {
    const isSent =
      (method === 'GET' || method === 'HEAD') && (await sendFile(response, path.slice(1), prefix));
    if (!isSent) next();
  };
}

/** Resolves to undefined instead of the agent's error that the login is not valid. */
function unlessLoggedOut<T>(call: Promise<T>): Promise<T | undefined> {
  return call.catch((error: unknown) => {
    if (error instanceof CommandError && error.code === 'LOGIN_REQUIRED') return undefined;
    throw error;
  });
}

/** Returns the name of the container that has sent a request, so that the page does not cut off its own proxy. */
async function peerContainer(client: Client, { socket }: Request): Promise<string | undefined> {
  const address = clientAddress({ ip: socket.remoteAddress });
  const endpoints = (await client.call('listEndpoints')) as api.Endpoint[];
  return endpoints.find(({ ipv4, ipv6 }) => address !== '' && [ipv4, ipv6].includes(address))?.containerName;
}

function sessionRoutes(connect: Connect, cookie: LoginCookie): Router {
  const session = (login?: api.PageLogin): object => ({ role: login?.role ?? null, hasLogin: true });
  const limit = rateLimit({
    ...LOGIN_REQUESTS,
    ipv6Subnet: 64,
    // Its checks of the setup would print a stack trace for each client that sends X-Forwarded-For.
    validate: false,
    handler: (_request, response) => send(response, 429, 'too many attempts: try again in 1 min\n'),
  });
  return express
    .Router()
    .get('/session', async (request, response) => {
      const [client, hasToken] = [connect(request), cookie.read(request) !== undefined];
      const login = hasToken ? await unlessLoggedOut(client.call('getPageSession')) : undefined;
      sendJson(response, { ...session(login), proxy: login && (await peerContainer(client, request)) });
    })
    .post('/login', limit, express.json({ limit: '8kb', inflate: false }), async (request, response) => {
      const opened = await connect(request).call('openPageSession', {
        body: request.body as api.PagePassword,
      });
      cookie.write(response, opened);
      sendJson(response, session(opened.login));
    })
    .post('/logout', async (request, response) => {
      if (cookie.read(request) !== undefined)
        await unlessLoggedOut(connect(request).call('closePageSession'));
      cookie.clear(response);
      sendJson(response, session());
    });
}

function forwardCalls(connect: Connect): RequestHandler {
  return async (request, response, next) => {
    const [client, path] = [connect(request), `v1${request.path}`];
    const read = request.method === 'GET' ? READS.get(path) : undefined;
    const change = request.method === 'POST' ? CHANGES.get(path) : undefined;
    if (request.method === 'GET' && path === 'v1/flows') return streamFlows(client, response);
    if (read)
      return sendJson(response, await read(client, new URLSearchParams(/\?.*/s.exec(request.url)?.[0])));
    if (change) return sendJson(response, await change(client, (request.body ?? {}) as never));
    // Without a valid login, an unknown path gets the same answer as all others.
    await client.call('getPageSession');
    next();
  };
}

const respondWithError: ErrorRequestHandler = (
  error: Error & { status?: number },
  _request,
  response,
  _next,
) => {
  if (response.headersSent) response.end();
  else if (error instanceof CommandError)
    send(response, error.code === undefined ? 502 : (STATUSES[error.code] ?? 400), `${error.message}\n`);
  // The parser's message would quote the body, which may contain a password.
  else if (error instanceof SyntaxError) send(response, 400, 'the request is not valid JSON\n');
  else send(response, error.status ?? 500, `${printable(error.message)}\n`);
};
