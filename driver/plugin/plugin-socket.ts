/**
 * Serves the Unix socket on which dockerd calls weir's drivers, in such a way that a restart of the agent does not make
 * Docker commands fail.
 *
 * The service manager (systemd) can keep the socket open while the agent restarts (plugin-config/weir.socket): new
 * calls then wait in the socket's backlog. If systemd also keeps the accepted connections (its "descriptor store"),
 * running calls continue too (kept-calls.ts). Otherwise dockerd repeats an interrupted call without its body, so
 * restarts must interrupt as few calls as possible: each call has its own connection, and an agent that stops still
 * answers the calls it has received.
 */
import type { RequestListener, Server } from 'node:http';
import { rm } from 'node:fs/promises';
import { Server as SocketServer } from 'node:net';
import { setImmediate as nextTurn, setTimeout as sleep } from 'node:timers/promises';
import { compareSocket, http, isListening, listenOn, type UnfinishedCalls } from '../../base/core/index.ts';
import { DescriptorStore, passedDescriptors, peekSocket, socketDescriptor } from '../../base/kernel/index.ts';
import type { Listener } from '../../base/core/index.ts';
import { serveKeptCalls } from './kept-calls.ts';

/** Time for clients that have already looked up the socket's path to connect. */
const ACCEPT_MS = 20;
/** Time for running calls to finish when the agent stops. Longer calls are interrupted. */
const ANSWER_MS = 3_000;
const REFUSE_MS = 1_000;

/**
 * Returns the file descriptor of the socket that the service manager keeps open (systemd socket activation); undefined
 * if there is none.
 */
export function keptSocket(): number | undefined {
  return passedDescriptors()[0]?.fd;
}

/** Returns whether the service manager keeps accepted connections too. */
export function hasDescriptorStore(): boolean {
  return keptSocket() !== undefined && process.env['NOTIFY_SOCKET'] !== undefined;
}

function serveKept(server: Server): Listener {
  const store = new DescriptorStore(process.env['NOTIFY_SOCKET'] ?? '');
  return serveKeptCalls(server, passedDescriptors(), store);
}

/**
 * Listens on the socket from the service manager, otherwise at `path`. `calls` records unanswered calls, so that the
 * next agent can recognize one that dockerd repeats without its body. `close` resolves when all calls are answered or
 * the time for them is over.
 */
export async function listenForDocker(
  app: RequestListener,
  path: string,
  calls?: Pick<UnfinishedCalls, 'accept' | 'close'>,
): Promise<Listener> {
  const kept = keptSocket();
  if (kept === undefined) return listenAt(app, path, calls);
  const listener = hasDescriptorStore()
    ? serveKept(createServer(app))
    : await listenAt(app, { fd: kept }, calls);
  // If the file of systemd's socket is deleted, that socket cannot be bound again. This process then listens itself.
  let replacement: Listener | undefined;
  const replace = async (): Promise<void> => {
    if (replacement === undefined) replacement = await listenAt(app, path, calls);
    else await replacement.comparison?.repair?.();
  };
  if (!(await isListening(path))) await replace().catch(() => {}); // the comparison reports it
  return {
    comparison: compareSocket(path, replace),
    close: async () => void (await Promise.all([listener.close(), replacement?.close()])),
  };
}

function createServer(app: RequestListener): Server {
  const server = http.createServer(app);
  server.maxRequestsPerSocket = 1;
  return server;
}

async function listenAt(
  app: RequestListener,
  where: string | { fd: number },
  calls: Pick<UnfinishedCalls, 'accept' | 'close'> | undefined,
): Promise<Listener> {
  const server = createServer(app);
  server.prependListener('connection', (connection) =>
    calls?.accept(peekSocket(socketDescriptor(connection))),
  );
  await listenOn(server, where);
  return {
    ...(typeof where === 'string' && { comparison: compareSocket(where, () => listenOn(server, where)) }),
    async close() {
      if (typeof where === 'string') {
        // Removes the file first: new calls wait for the next agent, and clients that have looked up the path can still
        // connect.
        await rm(where, { force: true });
        await sleep(ACCEPT_MS);
        await emptyBacklog(server);
      }
      // The HTTP server's own `close` would also end the connections whose request has not been read yet.
      const closed = new Promise((resolve) => SocketServer.prototype.close.call(server, resolve));
      const late = setTimeout(() => {
        calls?.close();
        server.closeAllConnections();
      }, ANSWER_MS);
      await closed;
      clearTimeout(late);
      server.close(); // stops its timer
    },
  };
}

/**
 * Resolves when the server has accepted all connections that wait. Node.js accepts one in each turn of its event loop,
 * so a busy agent can be many behind. Closing would reset them unseen. dockerd would repeat each without its body, and
 * the next agent would refuse it, or would take it for another interrupted call of the same method.
 */
async function emptyBacklog(server: Server): Promise<void> {
  for (let isEmpty = false; !isEmpty;) {
    isEmpty = true;
    server.once('connection', () => (isEmpty = false));
    // The first one may end the current turn, which has already polled.
    await nextTurn();
    await nextTurn();
  }
}

/**
 * Answers all calls with an error for one second, because the agent cannot start. Without an answer, dockerd would wait
 * without limit on a socket that the service manager keeps open.
 */
export async function refuseCalls(reason: string): Promise<void> {
  const kept = keptSocket();
  if (kept === undefined) return;
  const body = JSON.stringify({ Err: reason, Error: reason });
  const server = http.createServer((request, response) => {
    request.resume();
    response.writeHead(500, { Connection: 'close' }).end(body);
  });
  if (hasDescriptorStore()) serveKept(server);
  else await listenOn(server, { fd: kept });
  await sleep(REFUSE_MS);
  server.close();
  server.closeIdleConnections();
}
