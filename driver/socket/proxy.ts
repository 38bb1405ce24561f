/** Keeps the socket open, and hands each connection to the code for its call. */
import {
  existsSync,
  type FSWatcher,
  lstatSync,
  readlinkSync,
  realpathSync,
  rmdirSync,
  statSync,
  watch,
} from 'node:fs';
import { createServer, type Server, type Socket } from 'node:net';
import { basename, dirname, join, resolve } from 'node:path';
import { describeError, HostError, type Supervisor, type Task } from '../../base/index.ts';
import { copyAccess } from './access.ts';
import { Containers, type ContainersOptions } from './containers.ts';
import { formatAnswer, parseRequest, readHead } from './head.ts';
import { hangUp, tunnel } from './tunnel.ts';

const BAD_GATEWAY = 502;
/** Interval of the check of both sockets. Changes of Docker's socket are usually noticed at once. */
const CHECK_MS = 5_000;
/** Limit of open connections, so that clients cannot use up the agent's file descriptors. */
const MAX_CONNECTIONS = 8_192;
const SOCKET_PATH_BYTES = 107;

export interface DockerApiProxyOptions extends ContainersOptions {
  /** Path of the proxy's socket. */
  path: string;
  /** Listens on a socket that only root can open. Rejects if another process listens there. */
  listen: (server: Server, path: string) => Promise<void>;
  supervisor: Supervisor;
}

/** Follows symbolic links, also those whose target does not exist yet. */
function resolved(path: string): string {
  if (statSync(path, { throwIfNoEntry: false }) !== undefined) return realpathSync(path);
  if (lstatSync(path, { throwIfNoEntry: false }) !== undefined)
    return resolved(resolve(resolved(dirname(path)), readlinkSync(path)));
  return join(resolved(dirname(path)), basename(path));
}

/** Returns whether two paths lead to the same socket, which need not exist. */
export function isSameSocket(one: string, other: string): boolean {
  return resolved(one) === resolved(other);
}

export class DockerApiProxy {
  readonly #options: DockerApiProxyOptions;
  readonly #containers: Containers;
  readonly #clients = new Set<Socket>();
  #server: Server | undefined;
  #watcher: FSWatcher | undefined;
  #task: Task | undefined;

  constructor(options: DockerApiProxyOptions) {
    this.#options = options;
    this.#containers = new Containers(options);
  }

  /** Opens the socket. Never rejects: a background task reports a failure and tries again. */
  async start(): Promise<void> {
    const run = (): Promise<void> => this.#maintain();
    await run().catch(() => {});
    const name = "serve Docker's API";
    this.#task = this.#options.supervisor.start({ name, run, everyMs: CHECK_MS, maxRetryMs: CHECK_MS });
  }

  /** Closes all connections and removes the socket. */
  async stop(): Promise<void> {
    await this.#task?.stop();
    this.#watcher?.close();
    this.#server?.close();
    for (const client of this.#clients) client.destroy();
    this.#containers.close();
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
      new HostError('SOCKET_FAILED', `listen on ${path}: ${why}`, {
        hint: 'choose another --run-dir, or set --docker-api-proxy off',
      });
    if (isSameSocket(path, dockerSocket)) throw refuse("it is Docker's own socket");
    if (Buffer.byteLength(path) > SOCKET_PATH_BYTES) throw refuse('the path is too long for a socket');
    // dockerd creates a folder if a container mounts the socket while it does not exist
    if (lstatSync(path, { throwIfNoEntry: false })?.isDirectory() === true) rmdirSync(path);
    const server = createServer({ allowHalfOpen: true }, (client) => void this.#serve(client));
    server.maxConnections = MAX_CONNECTIONS;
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

  async #serve(client: Socket): Promise<void> {
    const { dockerSocket } = this.#options;
    this.#clients.add(client);
    client.on('error', () => {}).on('close', () => this.#clients.delete(client));
    try {
      const head = await readHead(client);
      if (head === '' || client.destroyed) return void client.destroy();
      const request = parseRequest(head);
      const answer = request && this.#containers.answer(request);
      if (answer === undefined) await tunnel(client, { dockerSocket, head, isHttp: request !== undefined });
      else hangUp(client, formatAnswer(await answer));
    } catch (error) {
      const message = `weir got no answer from Docker: ${describeError(error)} (is dockerd running?)`;
      const body = Buffer.from(`${JSON.stringify({ message })}\n`);
      hangUp(
        client,
        formatAnswer({ status: BAD_GATEWAY, headers: ['Content-Type', 'application/json'], body }),
      );
    }
  }
}
