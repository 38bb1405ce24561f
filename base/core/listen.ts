/**
 * Listens on Unix sockets that only root can open, such as that of the agent's API. It replaces a socket file that a
 * dead process has left, refuses one that another agent uses, and can create the socket again if another program
 * deletes it.
 */
import { once } from 'node:events';
import type { RequestListener } from 'node:http';
import { connect, type Server } from 'node:net';
import type { Duplex } from 'node:stream';
import { chmodSync, lstatSync, mkdirSync, rmSync } from 'node:fs';
import { dirname } from 'node:path';
import type { Comparison } from './drift.ts';
import { HostError } from './errors.ts';

export interface Listener {
  /** A check for drift (drift.ts), which creates the socket again if another program has deleted it. */
  comparison?: Comparison;
  /** Stops listening, closes all connections and removes the socket. */
  close(): Promise<void>;
}

/** Returns whether a process accepts connections on a Unix socket. */
export function isListening(path: string): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect(path, () => {
      socket.destroy();
      resolve(true);
    });
    socket.on('error', () => resolve(false));
  });
}

async function listen(server: Server, where: string | { fd: number }): Promise<void> {
  const listening = once(server, 'listening');
  // Sets the mode through the umask, because a chmod would come after the socket exists. `listen` binds the socket
  // before it returns, so no other file is created with this umask.
  const mask = process.umask(0o177);
  try {
    server.listen(where);
  } finally {
    process.umask(mask);
  }
  await listening;
}

/** Ignores the error that a connection could not be accepted, for example for lack of file descriptors. */
function ignoreRefused(): void {}

const NOT_HTTP = JSON.stringify({ code: 'REQUEST_INVALID', message: 'the request is not valid HTTP' });

/** Responds to data that is not a valid HTTP request. */
function refuse(_error: Error, socket: Duplex): void {
  const head = `HTTP/1.1 400 Bad Request\r\nConnection: close\r\nContent-Type: application/json\r\n`;
  if (socket.writable) socket.end(`${head}Content-Length: ${NOT_HTTP.length}\r\n\r\n${NOT_HTTP}`);
}

/**
 * Throws HostError SOCKET_IN_USE if a process listens on the socket.
 * @error SOCKET_IN_USE The agent cannot listen on one of its Unix sockets, because another process does. That is most
 * likely another agent on this host. Stop that process first.
 */
export async function requireUnusedSocket(path: string): Promise<void> {
  if (!(await isListening(path))) return;
  throw new HostError('SOCKET_IN_USE', `socket ${path} is already in use`, {
    hint: 'is another weir agent running?',
  });
}

/**
 * Creates the folder of a socket. Throws HostError SOCKET_FAILED.
 * @error SOCKET_FAILED The agent cannot create one of its Unix sockets, or the socket's folder. The message has the
 * path and the system's error.
 */
export function makeSocketFolder(path: string): void {
  try {
    // set the folder's mode regardless of the umask: the mode of each socket controls who can open it
    if (mkdirSync(dirname(path), { recursive: true }) !== undefined) chmodSync(dirname(path), 0o755);
  } catch (error) {
    throw new HostError('SOCKET_FAILED', `listen on ${path}`, { cause: error });
  }
}

/** Serves an app at `path`. Throws the same errors as `listenOn`. */
export async function listenOnSocket(app: RequestListener, path: string): Promise<Listener> {
  const server = http.createServer(app);
  return {
    comparison: await keepListening(server, path),
    close: () =>
      new Promise((resolve) => {
        server.close(() => resolve());
        server.closeAllConnections();
      }),
  };
}

/**
 * Like `listenOn`. Resolves to a `Comparison`, a periodic check for drift (drift.ts), that lets the server listen again
 * if its socket is deleted.
 */
export async function keepListening(server: Server, path: string): Promise<Comparison> {
  await listenOn(server, path);
  return compareSocket(path, () => listenOn(server, path));
}

/** Returns a comparison that detects when the socket at `path` is deleted or replaced. `listenAgain` creates a new one. */
export function compareSocket(path: string, listenAgain: () => Promise<void>): Comparison {
  // the inode identifies the socket, because its number is not reused while the socket is bound
  const inode = (): number | undefined => {
    const found = lstatSync(path, { throwIfNoEntry: false });
    return found?.isSocket() === true ? found.ino : undefined;
  };
  let boundInode = inode();
  return {
    name: `the socket ${path}`,
    isVital: true,
    differences: () =>
      boundInode !== undefined && inode() === boundInode
        ? []
        : [`the socket ${path} was deleted or replaced`],
    repair: async () => {
      await listenAgain();
      boundInode = inode();
    },
  };
}

/**
 * Listens at a path or on an open socket. Replaces the socket file of a process that no longer runs. A server that listens
 * already gives up its former socket. Throws HostError SOCKET_IN_USE or SOCKET_FAILED.
 */
export async function listenOn(server: Server, where: string | { fd: number }): Promise<void> {
  server.off('clientError', refuse).on('clientError', refuse);
  if (typeof where === 'string') await requireUnusedSocket(where);
  if (server.listening) server.close();
  if (typeof where === 'string') makeSocketFolder(where);
  try {
    // synchronous, because background tasks would run during an `await` and delay the agent's start
    if (typeof where === 'string') rmSync(where, { force: true });
    await listen(server, where);
    server.off('error', ignoreRefused).on('error', ignoreRefused);
  } catch (error) {
    const what = typeof where === 'string' ? where : `socket ${where.fd} of the service manager`;
    throw new HostError('SOCKET_FAILED', `listen on ${what}`, { cause: error });
  }
}

/**
 * The module node:http. An import of it would also load the web client of Node 26, which takes 70 ms and 16 MB of
 * memory.
 */
export const http = process.getBuiltinModule('node:http');
