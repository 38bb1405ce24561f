/** Starts the process of a proxy: detached, without privileges, and in its network namespace. */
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
import { describeError, HostError, type Log } from '../../base/core/index.ts';
import { inNetworkNamespace, processBirth } from '../../base/kernel/index.ts';
import { type ProcessRecord, writeRecord } from './process-record.ts';

/** User and group of the proxies. Debian and systemd give this number to no account. */
const PROXY_ID = 65_527;
/** The same for a process in the host's network namespace, which the others must not control. */
const ON_HOST_ID = 65_526;
/** The host's root cgroup, as the managed plugin sees it. It exists only with cgroup v2. */
const HOST_CGROUP = '/host/cgroup/cgroup.procs';
const OUTPUT_FILE = 'output.log';
/** HAProxy's errors. Many warnings can follow them. */
const ALERT = /(?<=^\[ALERT\][^:]*: ).*/gm;
/** HAProxy writes these at each start, for example about listeners that have no certificate yet. */
const ROUTINE = /^\[(?:NOTICE|WARNING)\].*/gm;

export interface SpawnOptions {
  /** For messages: "the HTTP proxy". */
  name: string;
  /** Path of the network namespace. */
  namespace: string;
  folder: string;
  /** The program, which may be in a folder that only root can enter, and its arguments. */
  command: readonly string[];
  /** A folder that the proxy can read as `SHARED`, even if it cannot enter the folders above. */
  shared?: string;
  /** Opens the descriptors that a new process gets after `shared`. They are closed when it has started. */
  inherit?: () => number[];
  /** Whether `namespace` is the host's. The process has no capability then, and a user of its own. */
  isOnHost?: boolean;
  /** Makes the proxy close its listeners at once, and end after the requests in progress. */
  stopSignal: NodeJS.Signals;
  log: Log;
}

/** Returns the user and group of a proxy. */
export function proxyUserId({ isOnHost }: SpawnOptions): number {
  return isOnHost === true ? ON_HOST_ID : PROXY_ID;
}

/**
 * @error PROXY_FAILED A proxy for L7 rules did not start. Connections with such rules fail while the agent retries.
 */
export function startError(name: string, reason: string): HostError {
  return new HostError('PROXY_FAILED', `start ${name}: ${reason}`);
}

/** Writes the record of the new process to its folder. Rejects with HostError PROXY_FAILED if there is none. */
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
      spawn('setpriv', [...unprivileged(proxyUserId(options)), '--', ...command], {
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
      child.kill('SIGKILL'); // no agent would find it
      throw error;
    }
    leavePlugin(pid, log);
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

/** Returns the arguments of setpriv. */
function unprivileged(id: number): string[] {
  const capabilities = id === PROXY_ID ? '-all,+net_raw' : '-all';
  return [
    ...[`--reuid=${id}`, `--regid=${id}`, '--clear-groups', '--no-new-privs'],
    ...['--inh-caps', '--ambient-caps', '--bounding-set'].map((set) => `${set}=${capabilities}`),
  ];
}

/** Docker gives the root folder of a managed plugin mode 0700, so only root could load libraries there. */
function openPluginRoot(): void {
  if (existsSync('/host/proc/sys') && (statSync('/').mode & 0o001) === 0) chmodSync('/', 0o711);
}

/** When a managed plugin ends, all processes of its cgroup are killed. */
function leavePlugin(pid: number, log: Log): void {
  try {
    if (existsSync(HOST_CGROUP)) writeFileSync(HOST_CGROUP, String(pid));
  } catch (error) {
    log.warn('a proxy will end with the plugin', { reason: describeError(error) });
  }
}
