/**
 * Starts the process of one of weir's proxies: in a given network namespace, without privileges because it parses
 * containers' traffic, and detached so that it outlives the agent. process.ts decides when to start one.
 *
 * Two helpers are started in the same way. The "checker" parses request bodies for HAProxy (checker/checker.ts). The
 * "connector" relays containers' connections to a company's HTTP proxy (upstream/connector.ts).
 *
 * As a managed plugin, the agent runs in a container, which needs two extra steps here.
 */
import { spawn } from 'node:child_process';
import {
  chmodSync,
  closeSync,
  existsSync,
  openSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { describeError, HostError, type Log } from '../core/index.ts';
import { inNetworkNamespace, processBirth } from '../kernel/index.ts';
import { type ProcessRecord, writeRecord } from './process-record.ts';

/**
 * User and group of each kind of process. Debian and systemd give these numbers to no account. The proxies must not
 * control the connector, which is in the host's network namespace, and the checker must not read their keys. The web
 * page's server has the number 65,524 (features/page/server-process.ts).
 */
export const USERS = { proxy: 65_527, connector: 65_526, checker: 65_525, resolver: 65_523 };
/** The proxies use the addresses of clients and servers as their own. The resolver also enters network namespaces. */
const CAPABILITIES = { [USERS.proxy]: '-all,+net_raw', [USERS.resolver]: '-all,+net_raw,+sys_admin' };
/** The host's root cgroup, as the managed plugin sees it. It exists only with cgroup v2. */
const HOST_CGROUP = '/host/cgroup/cgroup.procs';
const OUTPUT_FILE = 'output.log';
/** Matches HAProxy's errors in its output. Many warnings can follow them. */
const ALERT = /(?<=^\[ALERT\][^:]*: ).*/gm;
/** Matches the lines that HAProxy writes at each start, for example about listeners that have no certificate yet. */
const ROUTINE = /^\[(?:NOTICE|WARNING)\].*/gm;

export interface SpawnOptions {
  /** The name for messages, such as "the HTTP proxy". */
  name: string;
  /** Path of the network namespace. */
  namespace: string;
  folder: string;
  /** The program, which may be in a folder that only root can enter, and its arguments. */
  command: readonly string[];
  /**
   * A folder that the proxy inherits as descriptor 3, and so can read as `SHARED` (process.ts), even if it cannot enter
   * the folders above.
   */
  shared?: string;
  /** Opens the descriptors that a new process gets after `shared`. They are closed when it has started. */
  inherit?: () => number[];
  /**
   * The user of the process. Default: `proxy`.
   */
  user?: keyof typeof USERS;
  /** The signal that makes the proxy close its listeners at once, and end after the requests in progress. */
  stopSignal: NodeJS.Signals;
  log: Log;
}

/** Returns the user and group of a proxy. */
export function proxyUserId({ user = 'proxy' }: SpawnOptions): number {
  return USERS[user];
}

/**
 * Returns the error for a process that did not start.
 * @error PROXY_FAILED A proxy that enforces rules on HTTP, TLS server names or Kafka, or one of its helper processes,
 * did not start or did not accept its rules. Connections with such rules fail until it works; the agent keeps retrying.
 * The message has the cause, often the proxy's own output. Fix that cause, and check with `weir status`.
 */
export function startError(name: string, reason: string): HostError {
  return new HostError('PROXY_FAILED', `start ${name}: ${reason}`);
}

/** Starts the process, and writes its record to its folder. Rejects with HostError PROXY_FAILED if it cannot be started. */
export async function spawnProxy(
  options: SpawnOptions & { cwd: string; signature: string },
): Promise<ProcessRecord> {
  const { name, folder, namespace, command, shared, inherit, cwd, signature, stopSignal, log } = options;
  openPluginRoot();
  rmSync(join(folder, OUTPUT_FILE), { force: true });
  const output = openSync(join(folder, OUTPUT_FILE), 'a', 0o600);
  const files = shared === undefined ? [] : [openSync(shared, 'r')];
  try {
    files.push(...(inherit?.() ?? []));
    const child = inNetworkNamespace(namespace, () =>
      spawn('setpriv', [...setprivArguments(proxyUserId(options)), '--', ...command], {
        detached: true,
        cwd,
        env: { PATH: process.env['PATH'] ?? '/usr/bin:/bin' },
        stdio: ['ignore', output, output, ...files],
      }),
    );
    const { pid } = child;
    if (pid === undefined)
      throw startError(name, describeError(await new Promise((resolve) => child.once('error', resolve))));
    child.unref();
    const record = { pid, birth: processBirth(pid) ?? '', signature, stopSignal };
    try {
      writeRecord(folder, record);
    } catch (error) {
      child.kill('SIGKILL'); // Without its record, no agent would find the process.
      throw error;
    }
    leavePluginCgroup(pid, log);
    return record;
  } finally {
    for (const file of [output, ...files]) closeSync(file);
  }
}

/** Returns the errors that the latest process has printed, or else the end of its output, as one line. */
export function outputIn(folder: string): string {
  try {
    const text = readFileSync(join(folder, OUTPUT_FILE), 'utf8');
    const alerts = text.match(ALERT)?.join('; ').slice(0, 1000);
    return (alerts ?? text.replaceAll(ROUTINE, '').slice(-500)).replaceAll(/\s+/g, ' ').trim();
  } catch {
    return '';
  }
}

/**
 * Returns the arguments with which setpriv changes to this user and drops all capabilities that it does
 * not need.
 */
function setprivArguments(id: number): string[] {
  const capabilities = CAPABILITIES[id] ?? '-all';
  return [
    ...[`--reuid=${id}`, `--regid=${id}`, '--clear-groups', '--no-new-privs'],
    ...['--inh-caps', '--ambient-caps', '--bounding-set'].map((set) => `${set}=${capabilities}`),
  ];
}

/**
 * Lets all users enter the root folder of a managed plugin. Docker gives it mode 0700, so only root could load
 * libraries there.
 */
function openPluginRoot(): void {
  if (existsSync('/host/proc/sys') && (statSync('/').mode & 0o001) === 0) chmodSync('/', 0o711);
}

/** Moves a process to the host's root cgroup, because all processes in a managed plugin's cgroup are killed when it ends. */
function leavePluginCgroup(pid: number, log: Log): void {
  try {
    if (existsSync(HOST_CGROUP)) writeFileSync(HOST_CGROUP, String(pid));
  } catch (error) {
    log.warn('a proxy will end with the plugin', { reason: describeError(error) });
  }
}
