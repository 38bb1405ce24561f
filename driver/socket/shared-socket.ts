/**
 * weir serves a proxy of Docker's API on a Unix socket of its own. That API gives control of the host, so the socket
 * must be open to exactly the users who can open Docker's socket. This file creates such a socket. A background task
 * copies the owner and mode of Docker's socket to it, and listens again if its file is deleted.
 */
import {
  chmodSync,
  chownSync,
  existsSync,
  type FSWatcher,
  lstatSync,
  readlinkSync,
  realpathSync,
  rmdirSync,
  type Stats,
  statSync,
  watch,
} from 'node:fs';
import type { Server } from 'node:net';
import { basename, dirname, join, resolve } from 'node:path';
import { HostError, type Supervisor, type Task } from '../../base/core/index.ts';

/** Interval of the check of both sockets. Changes of Docker's socket are usually noticed at once. */
const CHECK_MS = 5_000;
const SOCKET_PATH_BYTES = 107;
const OWNER = 0o700;
const GROUP = 0o070;
const EVERYONE = 0o777;
/** The execute bits of a folder, without which its group, or all other users, cannot reach the files in it. */
const GROUP_SEARCH = 0o010;
const OTHERS_SEARCH = 0o001;

export interface SharedSocketOptions {
  path: string;
  dockerSocket: string;
  /** Listens on a socket that only root can open. Rejects if another process listens there. */
  listen: (server: Server, path: string) => Promise<void>;
  supervisor: Supervisor;
}

/** What a socket serves. */
export interface SocketService {
  /** The name of the background task, as the status shows it. */
  name: string;
  /** The remedy if the path cannot be used. */
  hint: string;
  createServer(): Server;
}

/** Follows symbolic links, also those whose target does not exist yet. */
function resolved(path: string): string {
  if (statSync(path, { throwIfNoEntry: false }) !== undefined) return realpathSync.native(path);
  if (lstatSync(path, { throwIfNoEntry: false }) !== undefined)
    return resolved(resolve(resolved(dirname(path)), readlinkSync(path)));
  return join(resolved(dirname(path)), basename(path));
}

/** Returns whether two paths lead to the same socket, which need not exist. */
export function isSameSocket(one: string, other: string): boolean {
  return resolved(one) === resolved(other);
}

export class SharedSocket {
  readonly #options: SharedSocketOptions;
  readonly #service: SocketService;
  #server: Server | undefined;
  #watcher: FSWatcher | undefined;
  #task: Task | undefined;

  constructor(options: SharedSocketOptions, service: SocketService) {
    this.#options = options;
    this.#service = service;
  }

  /** Opens the socket. Never rejects: a background task reports a failure and tries again. */
  async start(): Promise<void> {
    const run = (): Promise<void> => this.#maintain();
    await run().catch(() => {});
    const { name } = this.#service;
    this.#task = this.#options.supervisor.start({ name, run, everyMs: CHECK_MS, maxRetryMs: CHECK_MS });
  }

  /** Removes the socket. Its connections stay open. */
  async stop(): Promise<void> {
    await this.#task?.stop();
    this.#watcher?.close();
    this.#server?.close();
  }

  async #maintain(): Promise<void> {
    const { path, dockerSocket } = this.#options;
    if (isSameSocket(path, dockerSocket) || !existsSync(path)) {
      this.#server?.close();
      this.#server = undefined;
    }
    this.#server ??= await this.#listen();
    copyAccess(dockerSocket, path);
    if (existsSync(dirname(dockerSocket))) this.#watcher ??= this.#watch();
  }

  async #listen(): Promise<Server> {
    const { path, dockerSocket, listen } = this.#options;
    const refuse = (why: string): HostError =>
      new HostError('SOCKET_FAILED', `listen on ${path}: ${why}`, { hint: this.#service.hint });
    if (isSameSocket(path, dockerSocket)) throw refuse("it is Docker's own socket");
    if (Buffer.byteLength(path) > SOCKET_PATH_BYTES) throw refuse('the path is too long for a socket');
    // dockerd creates a folder if a container mounts the socket while it does not exist
    if (lstatSync(path, { throwIfNoEntry: false })?.isDirectory() === true) rmdirSync(path);
    const server = this.#service.createServer();
    await listen(server, path);
    return server;
  }

  #watch(): FSWatcher | undefined {
    const { dockerSocket } = this.#options;
    try {
      return watch(dirname(dockerSocket), (_event, name) => {
        if (name === basename(dockerSocket)) this.#task?.wake();
      }).on('error', () => {});
    } catch {
      return undefined; // the host's limit of watches is reached; the periodic check remains
    }
  }
}

/** Returns the bits of the socket's mode that have an effect: a folder above it may keep users out. */
function effectiveMode(path: string, { mode, gid }: Stats): number {
  let effective = mode & EVERYONE;
  for (let folder = dirname(realpathSync.native(path)); folder !== '/'; folder = dirname(folder)) {
    const above = statSync(folder);
    if ((above.mode & OTHERS_SEARCH) !== 0) continue;
    effective &= above.gid === gid && (above.mode & GROUP_SEARCH) !== 0 ? OWNER | GROUP : OWNER;
  }
  return effective;
}

/** Gives a socket the owner, group and mode of Docker's. Changes nothing while Docker's socket does not exist. */
export function copyAccess(dockerSocket: string, path: string): void {
  const wanted = statSync(dockerSocket, { throwIfNoEntry: false });
  if (wanted?.isSocket() !== true) return;
  const mode = effectiveMode(dockerSocket, wanted);
  const own = statSync(path);
  if (own.uid !== wanted.uid || own.gid !== wanted.gid) {
    chmodSync(path, 0); // the new group must not get the rights of the old one
    chownSync(path, wanted.uid, wanted.gid);
  } else if ((own.mode & EVERYONE) === mode) return;
  chmodSync(path, mode);
}
