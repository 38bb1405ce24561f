/**
 * Runs the permanent page's server (server/main.ts) as a child process without privileges. The agent opens the TCP port
 * and the folders for it, so any port works, and so does an installation in a folder that only root can enter.
 *
 * A process of Node.js has 70 MB resident, so the server ends while it has no visitors. The agent keeps the port open, and
 * starts the server again when a connection waits there. The agent itself accepts none.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { chmodSync, chownSync, closeSync, mkdirSync, openSync } from 'node:fs';
import type { RequestListener } from 'node:http';
import { createServer } from 'node:net';
import { join, relative } from 'node:path';
import { HostError, installedPath, type Listener, listenOnSocket } from '../../base/core/index.ts';
import type { ListenAddress } from '../../base/feature/index.ts';
import { detachListener, onReadable } from '../../base/kernel/index.ts';
import { INSTALLATION_FD, type ServerSettings, SOCKET_NAME } from './server/protocol.ts';

/** The server's user and group. No account has this number, and neither do weir's proxies. */
const USER = 65_524;
const WITHOUT_PRIVILEGES = [
  ...[`--reuid=${USER}`, `--regid=${USER}`, '--clear-groups', '--no-new-privs'],
  ...['--inh-caps=-all', '--ambient-caps=-all', '--bounding-set=-all'],
];
/** The first two keep Node.js from using the real path of the script, and the others save memory. */
const NODE_FLAGS = [
  '--preserve-symlinks',
  '--preserve-symlinks-main',
  '--max-semi-space-size=1',
  '--no-maglev',
  '--no-sparkplug',
];
const LISTEN_PROBLEMS: Record<string, string> = {
  EADDRINUSE: 'the port is in use',
  EADDRNOTAVAIL: 'this host does not have that address',
};

export interface ServerOptions {
  listen: ListenAddress;
  settings: ServerSettings;
  /** The folder for the socket on which the server calls the agent. */
  folder: string;
  /** Answers the calls on that socket. */
  api: RequestListener;
  /** Is called each time the server has started, and accepts requests. */
  onReady: () => void;
}

export function listenText({ host = '', port }: ListenAddress): string {
  return `${host.includes(':') ? `[${host}]` : host}:${port}`;
}

/**
 * @error PAGE_FAILED The server of the [web page](../guides/page.md) cannot listen on the address in `page-listen`, or
 * has ended. The agent keeps trying to start it, and everything else works meanwhile.
 */
function pageFailed(problem: string, hint?: string): HostError {
  return new HostError('PAGE_FAILED', problem, hint === undefined ? {} : { hint });
}

/** Resolves to the descriptor of the listening socket. */
async function openPort(listen: ListenAddress): Promise<number> {
  const server = createServer().listen(listen);
  await once(server, 'listening').catch(({ code = 'an error' }: NodeJS.ErrnoException) => {
    throw pageFailed(
      `cannot listen on ${listenText(listen)}: ${LISTEN_PROBLEMS[code] ?? code}`,
      `choose another page-listen${code === 'EADDRNOTAVAIL' ? ', or wait until Docker has created that gateway' : ''}`,
    );
  });
  return detachListener(server);
}

/** Listens on a socket that only root and the server can open. */
async function openApi({ folder, api }: ServerOptions): Promise<Listener> {
  mkdirSync(folder, { recursive: true });
  chownSync(folder, 0, USER);
  chmodSync(folder, 0o710);
  const listener = await listenOnSocket(api, join(folder, SOCKET_NAME));
  chownSync(join(folder, SOCKET_NAME), USER, USER);
  return listener;
}

function spawnServer({ folder, settings }: ServerOptions, port: number): ChildProcess {
  const folders: number[] = [];
  try {
    const installation = installedPath('.');
    const script = join(
      `/proc/self/fd/${INSTALLATION_FD}`,
      relative(installation, installedPath('dist/bundle/page-server.js')),
    );
    for (const path of [installation, folder]) folders.push(openSync(path, 'r'));
    return spawn(
      'setpriv',
      [...WITHOUT_PRIVILEGES, '--', process.execPath, ...NODE_FLAGS, script, JSON.stringify(settings)],
      {
        // In a session of its own, it cannot reach the agent's terminal.
        detached: true,
        cwd: '/',
        env: { PATH: process.env['PATH'] ?? '/usr/bin:/bin', NODE_ENV: 'production' },
        stdio: ['pipe', 'pipe', 'pipe', ...folders, port],
      },
    );
  } finally {
    for (const descriptor of folders) closeSync(descriptor);
  }
}

/** Resolves when the process has ended, to the reason; to undefined if it has ended for lack of visitors. */
async function waitForEnd(child: ChildProcess): Promise<string | undefined> {
  let output = '';
  child.stderr?.on('data', (chunk) => (output = (output + String(chunk)).slice(-4000)));
  const [code, signal] = (await once(child, 'close')) as [number | null, string | null];
  if (code === 0) return undefined;
  const line = /^(\w*Error\b|setpriv).*/m
    .exec(output)?.[0]
    .replaceAll(/\p{Cc}/gu, ' ')
    .slice(0, 300);
  return `the server has ended with ${signal ?? `code ${code}`}${line === undefined ? '' : `: ${line}`}`;
}

/** Runs the process until it has no visitors, or `signal` aborts. Rejects with HostError PAGE_FAILED if it crashes. */
async function serveVisitors(options: ServerOptions, port: number, signal: AbortSignal): Promise<void> {
  const child = spawnServer(options, port);
  const kill = (): void => void child.kill('SIGKILL');
  child.stdout?.once('data', options.onReady);
  signal.addEventListener('abort', kill);
  const reason = await waitForEnd(child).finally(() => signal.removeEventListener('abort', kill));
  if (reason !== undefined && !signal.aborted) throw pageFailed(reason);
}

/** Resolves when a connection waits on the port, or `signal` aborts. */
function waitForVisitor(port: number, signal: AbortSignal): Promise<void> {
  if (signal.aborted) return Promise.resolve();
  return new Promise((resolve) => {
    const watch = onReadable(port, end);
    function end(): void {
      watch[Symbol.dispose]();
      signal.removeEventListener('abort', end);
      resolve();
    }
    signal.addEventListener('abort', end);
  });
}

/** Serves the page until `signal` aborts. Rejects with HostError PAGE_FAILED if it cannot listen, or the server crashes. */
export async function runServer(options: ServerOptions, signal: AbortSignal): Promise<void> {
  const api = await openApi(options);
  let port: number | undefined;
  try {
    port = await openPort(options.listen);
    // The first start does not wait for a visitor, so that the status shows a server that cannot start.
    while (!signal.aborted) {
      await serveVisitors(options, port, signal);
      await waitForVisitor(port, signal);
    }
  } finally {
    if (port !== undefined) closeSync(port);
    await api.close();
  }
}
