/**
 * Runs a proxy as a detached process without privileges, and restarts it when it ends.
 *
 * Only root can enter the folder. The proxy starts in its subfolder `work`, and so reaches its files and sockets by
 * relative paths, or below /proc/self/cwd. No other process of any user but root can.
 */
import { spawn } from 'node:child_process';
import { chmodSync, chownSync, closeSync, mkdirSync, openSync, readFileSync } from 'node:fs';
import { existsSync, renameSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { describeError, HostError, Listeners, monotonicClock } from '../base/index.ts';
import type { Log, Supervisor, Task } from '../base/index.ts';
import { inNetworkNamespace } from '../kernel/index.ts';
import { birthOf, isRunning, readRecords, retire, signal, STOP_MS, writeRecord } from './process-record.ts';
import type { ProcessRecord } from './process-record.ts';

/** User and group of the proxies. Debian and systemd give this number to no account. */
const PROXY_ID = 65_527;
/** The same for a process in the host's network namespace, which the others must not control. */
const ON_HOST_ID = 65_526;
/** The host's root cgroup, as the managed plugin sees it. It exists only with cgroup v2. */
const HOST_CGROUP = '/host/cgroup/cgroup.procs';
const CHECK_MS = 300;
const POLL_MS = 10;
const START_MS = 30_000;
/** How long `problem` reports a restart. */
const REPORT_MS = 300_000;
/** So many replaced processes get `finishMs`. Older ones get `STOP_MS` from then on. */
const MAX_REPLACED = 4;
const OUTPUT_FILE = 'output.log';
/** HAProxy's errors. Many warnings can follow them. */
const ALERT = /(?<=^\[ALERT\][^:]*: ).*/gm;

/** Where the proxy finds `ProxyProcessOptions.shared`. */
export const SHARED = '/proc/self/fd/3';
/** Runs a script below `SHARED` or /proc/self/cwd. Without the flags, Node.js would use the real path. */
export const NODE = [process.execPath, '--preserve-symlinks', '--preserve-symlinks-main'];
/** By default, garbage grows to 32 MB, and two compilers that a proxy can do without take 4 MB. */
export const NODE_FLAGS = ['--max-semi-space-size=2', '--no-maglev', '--no-sparkplug'];

export interface ProxyProcessOptions {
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
  /** A process that was started with another version, command or namespace is stopped softly and replaced. */
  version: string;
  /** Returns the socket in the working folder by which a process gets its rules. One that has lost it is replaced. */
  socketOf: (pid: number) => string;
  /** Makes the proxy close its listeners at once, and end after the requests in progress. */
  stopSignal: NodeJS.Signals;
  /** Time that a replaced process has for them. Default: `STOP_MS`. */
  finishMs?: number;
  /** For the log, if a process is replaced. */
  reason?: string | undefined;
  /** Called before a process that serves is replaced. */
  beforeReplace?: (pid: number) => Promise<void>;
  /** Whether the process with this ID serves. Called repeatedly after a start; a rejection counts as false. */
  isReady(pid: number): Promise<boolean>;
  supervisor: Supervisor;
  log: Log;
}

export function workFolder(folder: string): string {
  return join(folder, 'work');
}

/** Returns the nearest folder above a script that has all the packages which it imports. */
export function folderWithPackages(script: string): string {
  let folder = dirname(script);
  while (folder !== '/' && !existsSync(join(folder, 'node_modules/koffi'))) folder = dirname(folder);
  return folder;
}

export class ProxyProcess {
  /** Called when a process is ready that has been started or taken over. */
  readonly onReady = new Listeners();
  readonly #options: ProxyProcessOptions;
  #current: ProcessRecord | undefined;
  #starting: Promise<void> | undefined;
  #task: Task | undefined;
  #failure: string | undefined;
  #endedAt = -Infinity;

  constructor(options: ProxyProcessOptions) {
    this.#options = options;
  }

  /** Why the proxy does not run, or that it has been restarted recently. */
  get problem(): string | undefined {
    if (this.#failure !== undefined) return this.#failure;
    const ago = monotonicClock.now() - this.#endedAt;
    if (ago > REPORT_MS) return undefined;
    return `${this.#options.name} ended unexpectedly ${Math.round(ago / 1000)} s ago and was restarted`;
  }

  /** ID of the process that was ready last. */
  get pid(): number | undefined {
    return this.#current?.pid;
  }

  /** Returns the agent's path of a file or socket in the proxy's working folder. */
  path(name: string): string {
    return join(workFolder(this.#options.folder), name);
  }

  /** Replaces a file in the working folder atomically. Only root and the proxy can read it, and only root change it. */
  write(name: string, content: string | Uint8Array): void {
    this.#createFolders();
    const temporary = join(this.#options.folder, 'file.tmp');
    writeFileSync(temporary, content, { mode: 0o600 });
    chownSync(temporary, 0, this.#id);
    chmodSync(temporary, 0o640);
    renameSync(temporary, this.path(name));
  }

  /**
   * Takes over or starts the process unless it runs, and resolves when it is ready. From then on it is kept running,
   * also if this call rejects with HostError PROXY_FAILED.
   */
  start(): Promise<void> {
    const { name, supervisor } = this.#options;
    this.#task ??= supervisor.start({
      name: `run ${name}`,
      afterMs: CHECK_MS,
      everyMs: CHECK_MS,
      maxRetryMs: 5_000,
      run: () => this.#ensure(),
    });
    return this.#ensure();
  }

  /** Stops the process softly, kills it after `limitMs`, and resolves when it has ended. `start` may follow. */
  async stop(limitMs = STOP_MS): Promise<void> {
    await this.close();
    await stopProxyProcess(this.#options.folder, limitMs);
    this.#failure = undefined;
    this.#endedAt = -Infinity;
  }

  /** Leaves the process running, and no longer restarts it. */
  async close(): Promise<void> {
    await this.#task?.stop();
    await this.#starting?.catch(() => undefined); // the caller of `start` gets the error
    this.#task = this.#current = undefined;
  }

  get #id(): number {
    return this.#options.isOnHost === true ? ON_HOST_ID : PROXY_ID;
  }

  #ensure(): Promise<void> {
    this.#starting ??= this.#check()
      .catch((error: unknown) => {
        this.#failure = describeError(error);
        throw error;
      })
      .finally(() => (this.#starting = undefined));
    return this.#starting;
  }

  async #check(): Promise<void> {
    const { folder, namespace, command, version } = this.#options;
    const signature = JSON.stringify([version, command, statSync(namespace).ino]);
    const records = readRecords(folder);
    const serving = records.find((one) => one.signature === signature && one.deadline === undefined);
    const found = serving && existsSync(this.path(this.#options.socketOf(serving.pid))) ? serving : undefined;
    await this.#retire(
      records.filter((record) => record !== found),
      found === serving ? this.#options.reason : 'its control socket is gone',
    );
    if (found !== undefined && found.pid === this.#current?.pid) return;
    if (this.#current !== undefined && !isRunning(this.#current)) this.#noteEnd();
    this.#current = undefined;
    const record = found ?? (await this.#spawn(signature));
    await this.#untilReady(record);
    this.#current = record;
    this.#failure = undefined;
    this.onReady.emit();
  }

  async #retire(
    records: readonly ProcessRecord[],
    reason = 'its program or settings have changed',
  ): Promise<void> {
    const { name, folder, log, beforeReplace, finishMs = STOP_MS } = this.#options;
    const serving = records.find(({ deadline }) => deadline === undefined);
    if (serving !== undefined) {
      log.info(`replacing ${name}`, { pid: serving.pid, reason });
      await beforeReplace?.(serving.pid);
    }
    const last = Number.MAX_SAFE_INTEGER;
    const newestFirst = records.toSorted((a, b) => (b.deadline ?? last) - (a.deadline ?? last));
    for (const [at, record] of newestFirst.entries())
      retire(folder, record, at < MAX_REPLACED ? finishMs : STOP_MS);
  }

  #noteEnd(): void {
    const { name, log } = this.#options;
    this.#endedAt = monotonicClock.now();
    log.warn(`${name} has ended, restarting it`, { output: this.#output() });
  }

  #createFolders(): void {
    mkdirSync(this.path(''), { recursive: true });
    chmodSync(this.#options.folder, 0o700);
    chownSync(this.path(''), 0, this.#id);
    chmodSync(this.path(''), 0o1770);
  }

  async #spawn(signature: string): Promise<ProcessRecord> {
    const { name, folder, namespace, command, shared, inherit, stopSignal, log } = this.#options;
    this.#createFolders();
    openPluginRoot();
    rmSync(join(folder, OUTPUT_FILE), { force: true });
    const output = openSync(join(folder, OUTPUT_FILE), 'a', 0o600);
    const files = shared === undefined ? [] : [openSync(shared, 'r')];
    try {
      files.push(...(inherit?.() ?? []));
      const child = inNetworkNamespace(namespace, () =>
        spawn('setpriv', [...unprivileged(this.#id), '--', ...command], {
          detached: true,
          cwd: this.path(''),
          env: { PATH: process.env['PATH'] ?? '/usr/bin:/bin' },
          stdio: ['ignore', output, output, ...files],
        }),
      );
      if (child.pid === undefined)
        throw this.#error(describeError(await new Promise((resolve) => child.once('error', resolve))));
      child.unref();
      child.once('exit', () => child.pid === this.#current?.pid && this.#task?.wake());
      const record = { pid: child.pid, birth: birthOf(child.pid) ?? '', signature, stopSignal };
      try {
        writeRecord(folder, record);
      } catch (error) {
        child.kill('SIGKILL'); // no agent would find it
        throw error;
      }
      leavePlugin(child.pid, log);
      log.info(`started ${name}`, { pid: child.pid });
      return record;
    } finally {
      for (const file of [output, ...files]) closeSync(file);
    }
  }

  async #untilReady(record: ProcessRecord): Promise<void> {
    const deadline = monotonicClock.now() + START_MS;
    while (!(await this.#options.isReady(record.pid).catch(() => false))) {
      if (!isRunning(record)) throw this.#error(this.#output() || 'it has ended');
      if (monotonicClock.now() > deadline) {
        signal(record, 'SIGKILL');
        throw this.#error('it does not respond');
      }
      await sleep(POLL_MS);
    }
  }

  /** Returns the errors that the process has printed, or else the end of its output, as one line. */
  #output(): string {
    try {
      const text = readFileSync(join(this.#options.folder, OUTPUT_FILE), 'utf8');
      const alerts = text.match(ALERT)?.join('; ').slice(0, 1000);
      return (alerts ?? text.slice(-500)).replaceAll(/\s+/g, ' ').trim();
    } catch {
      return '';
    }
  }

  #error(reason: string): HostError {
    return new HostError('PROXY_FAILED', `start ${this.#options.name}: ${reason}`);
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

/**
 * Ends the processes of the proxy with this folder, and resolves when they are gone. They get `limitMs` for the requests
 * in progress; by default they are killed at once.
 */
export async function stopProxyProcess(folder: string, limitMs = 0): Promise<void> {
  for (let records = readRecords(folder); records.length > 0; records = readRecords(folder)) {
    for (const record of records) retire(folder, record, limitMs);
    await sleep(5 * POLL_MS);
  }
}
