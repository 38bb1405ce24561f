/**
 * Runs one of weir's proxies (HAProxy, Envoy, the Kafka proxy or a helper) as a detached process without privileges,
 * and restarts it when it ends or hangs.
 *
 * Containers' connections pass through the proxy and must survive a restart of the agent, so the proxy outlives the
 * agent. Each process has a "record": a file in the proxy's folder with its PID and a "signature" of its version,
 * command and network namespace (process-record.ts). A process is "serving" until it is told to stop. A new agent takes
 * over a serving process with the right signature, and replaces any other. For example, after an upgrade of HAProxy,
 * the restarted agent starts a new process, which takes over the listening sockets. The old one then gets its stop
 * signal, and has `finishMs` for its open connections.
 *
 * Only root can enter the proxy's folder, which contains secrets. The proxy starts in the subfolder `work`, and so
 * reaches its files and sockets by relative paths, or below /proc/self/cwd. No other unprivileged process can reach
 * them.
 */
import { chmodSync, chownSync, existsSync, mkdirSync, renameSync, statSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { describeError, Listeners, monotonicClock, findReplacedFiles } from '../core/index.ts';
import type { Supervisor, Task } from '../core/index.ts';
import { watchProcessEnd } from '../kernel/index.ts';
import { hangs } from './hang.ts';
import { isRunning, isServing, readRecords, retire, signal, STOP_MS, untilEnded } from './process-record.ts';
import type { ProcessRecord } from './process-record.ts';
import { proxyUserId, outputIn, type SpawnOptions, spawnProxy, startError } from './spawn-proxy.ts';

/** The interval between checks of the process. When the serving process ends, the check runs at once. */
const CHECK_MS = 1_000;
/** The interval between requests that show whether the process hangs. */
const WATCH_MS = 2_000;
const POLL_MS = 10;
const START_MS = 30_000;
/** The time to wait for a killed process. One that waits for a disk does not end at once. */
const KILL_MS = 5_000;
/** How long `problem` reports a restart. */
const REPORT_MS = 300_000;
/** This many replaced processes get `finishMs` to end. Older ones have at most `STOP_MS` left. */
const MAX_REPLACED = 4;

/** The path under which the proxy finds the folder `ProxyProcessOptions.shared`, which it inherits as a descriptor. */
export const SHARED = '/proc/self/fd/3';
/**
 * The command that runs a script below `SHARED` or /proc/self/cwd. Without the flags, Node.js would use the real path,
 * which the proxy cannot enter.
 */
export const NODE = [process.execPath, '--preserve-symlinks', '--preserve-symlinks-main'];
/** Flags that save memory. By default, garbage grows to 32 MB, and two compilers that a proxy can do without take 4 MB. */
export const NODE_FLAGS = ['--max-semi-space-size=2', '--no-maglev', '--no-sparkplug'];

export interface ProxyProcessOptions extends SpawnOptions {
  /**
   * The version of program and configuration. A process that was started with another version, command or namespace is
   * stopped gracefully and replaced. So is a process of an earlier agent whose program or libraries have changed.
   */
  version: string;
  /** Returns the socket in the working folder by which a process gets its rules. One that has lost it is replaced. */
  socketOf: (pid: number) => string;
  /** The time that a replaced process has for its requests in progress. Default: `STOP_MS`. */
  finishMs?: number;
  /** The reason to log if a process is replaced. */
  reason?: string | undefined;
  /** Called before a process that serves is replaced. */
  beforeReplace?: (pid: number) => Promise<void>;
  /**
   * With the additional arguments `flags`, a new process takes over the listeners of the serving one, so that no
   * connection is lost. After its stop signal, the old process may still apply its rules for `lingerMs`, and `start`
   * waits for that.
   */
  handOver?: { flags: readonly string[]; lingerMs: number };
  /** Sends a request to the process with this ID, and resolves at its answer. It has no timeout. */
  probe(pid: number, signal: AbortSignal): Promise<unknown>;
  /** Whether the process with this ID serves. Called repeatedly after a start; a rejection counts as false. */
  isReady(pid: number): Promise<boolean>;
  /** Called when a process is ready in place of one that has ended or hung, with the time in which none answered. */
  onGap?: ((gap: { process: string; ms: number }) => void) | undefined;
  supervisor: Supervisor;
}

/** The working folder of a proxy, and the process that uses it. */
export type ProxyFiles = Pick<ProxyProcess, 'pid' | 'path' | 'write' | 'writeLater'>;

/** A check for a hang. `verdict` resolves to whether the process hangs, and `isHung` has that result afterwards. */
interface Probe {
  record: ProcessRecord;
  verdict: Promise<boolean>;
  isHung?: boolean;
}

export function workFolder(folder: string): string {
  return join(folder, 'work');
}

/** Returns the folder of a proxy's helper process, such as HAProxy's checker of bodies. The helper ends with the proxy. */
export function helperFolder(folder: string): string {
  return join(folder, 'helper');
}

/**
 * Returns the nearest folder above a script that has all the packages which it imports. It looks for koffi, one of
 * weir's dependencies.
 */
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
  #endWatch: Disposable | undefined;
  #starting: Promise<void> | undefined;
  #task: Task | undefined;
  #watching: Task | undefined;
  /** When a process has ended, or has got the request that it did not answer. Undefined once another one is ready. */
  #gapSince: number | undefined;
  #failure: string | undefined;
  /** The time and cause of the last unexpected end of a process. */
  #lastEnd: { at: number; cause: string } | undefined;
  /** The latest probe of `hangs`. It is reused while it has no result, and if it has found a hang. */
  #probe: Probe | undefined;
  #closing = new AbortController();
  /** The files of `writeLater` that are not written yet. */
  readonly #unwritten = new Map<string, () => string>();

  constructor(options: ProxyProcessOptions) {
    this.#options = options;
  }

  /** Why the proxy does not run, or that it has been restarted recently. */
  get problem(): string | undefined {
    if (this.#failure !== undefined) return this.#failure;
    const ago = monotonicClock.now() - (this.#lastEnd?.at ?? -Infinity);
    if (ago > REPORT_MS) return undefined;
    return `${this.name} ${this.#lastEnd?.cause} ${Math.round(ago / 1000)} s ago and was restarted`;
  }

  get name(): string {
    return this.#options.name;
  }

  /** The ID of the process that most recently became ready. */
  get pid(): number | undefined {
    return this.#current?.pid;
  }

  /** Whether a process was ready at the last check, and no other is being started. */
  get isReady(): boolean {
    return this.#current !== undefined && this.#starting === undefined && this.#failure === undefined;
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
    chownSync(temporary, 0, proxyUserId(this.#options));
    chmodSync(temporary, 0o640);
    renameSync(temporary, this.path(name));
  }

  /**
   * Does `write` at the next check, and at the latest before a process starts. Use it for a file that only a new process
   * reads, and that the next agent writes again.
   */
  writeLater(name: string, content: () => string): void {
    this.#unwritten.set(name, content);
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
      run: () => this.#ensureRunning(),
    });
    this.#watching ??= supervisor.start({
      name: `watch ${name}`,
      afterMs: WATCH_MS,
      everyMs: WATCH_MS,
      // The other task repeats and reports a start that fails.
      run: async () => void ((await this.hangs()) && (await this.replaceHung().catch(() => undefined))),
    });
    return this.#ensureRunning();
  }

  /** Sends a request, and resolves to whether the process hangs. For a slow process, that can take arbitrarily long. */
  hangs(): Promise<boolean> {
    const record = this.#current;
    if (record === undefined || !isRunning(record)) return Promise.resolve(false);
    if (this.#probe?.record === record && this.#probe.isHung !== false) return this.#probe.verdict;
    const probe: Probe = { record, verdict: this.#hangs(record).then((isHung) => (probe.isHung = isHung)) };
    return (this.#probe = probe).verdict;
  }

  /** Kills the process if `hangs` has found that it hangs, and starts another. */
  async replaceHung(): Promise<void> {
    if (this.#probe?.isHung !== true || this.#probe.record !== this.#current) return;
    await this.#killHung(this.#probe.record);
    if (this.#task !== undefined) await this.#ensureRunning();
  }

  /** Stops the process gracefully, kills it after `limitMs`, and resolves when it has ended. `start` may follow. */
  async stop(limitMs = STOP_MS): Promise<void> {
    await this.close();
    await stopProxyProcess(this.#options.folder, limitMs);
    this.#failure = this.#lastEnd = undefined;
  }

  /** Leaves the process running, and no longer restarts it. */
  async close(): Promise<void> {
    this.#closing.abort();
    await Promise.all([this.#task?.stop(), this.#watching?.stop()]);
    await this.#starting?.catch(() => undefined); // The caller of `start` gets the error.
    this.#endWatch?.[Symbol.dispose]();
    this.#task = this.#watching = this.#current = this.#gapSince = undefined;
    this.#closing = new AbortController();
  }

  /** Runs `#check`, or joins the one in progress. */
  #ensureRunning(): Promise<void> {
    this.#starting ??= this.#check()
      .catch((error: unknown) => {
        this.#failure = describeError(error);
        throw error;
      })
      .finally(() => (this.#starting = undefined));
    return this.#starting;
  }

  #writeFiles(): void {
    for (const [name, content] of this.#unwritten) {
      this.write(name, content());
      this.#unwritten.delete(name);
    }
  }

  /**
   * Makes sure that one process with the right signature serves, and tells all others to stop. `kept` is a running
   * process that can stay, `former` a serving one that has to go, and `successor` a new one that has taken over the
   * listeners of `former`.
   */
  async #check(): Promise<void> {
    this.#writeFiles();
    const { folder, namespace, command, version } = this.#options;
    const signature = JSON.stringify([version, command, statSync(namespace).ino]);
    const records = await this.#withoutHung(readRecords(folder));
    const serving = records.find((one) => one.signature === signature && isServing(one));
    const flaw = this.#reasonToReplace(serving);
    const kept = flaw === undefined ? serving : undefined;
    const others = records.filter((record) => record !== kept);
    const former = others.find(isServing);
    const successor = former && (await this.#prepareReplacement(former, flaw, kept ? undefined : signature));
    this.#retire(others);
    if (kept !== undefined && kept.pid === this.pid) return;
    this.#forgetCurrent();
    const record = kept ?? successor ?? (await this.#spawn(signature));
    if (former !== undefined) await untilEnded(former, this.#options.handOver?.lingerMs);
    await this.#untilReady(record);
    this.#current = record;
    this.#endWatch?.[Symbol.dispose]();
    this.#endWatch = watchProcessEnd(record.pid, () => this.#task?.wake());
    this.#failure = undefined;
    this.onReady.emit();
    this.#endGap();
  }

  #endGap(): void {
    const since = this.#gapSince;
    this.#gapSince = undefined;
    if (since !== undefined)
      this.#options.onGap?.({ process: this.name.replace(/^the /, ''), ms: monotonicClock.now() - since });
  }

  /**
   * Kills the hung processes of an earlier agent, which would otherwise keep their listeners. Returns the remaining
   * records.
   */
  async #withoutHung(records: ProcessRecord[]): Promise<ProcessRecord[]> {
    const unknown = records.filter((record) => isServing(record) && record.pid !== this.pid);
    for (const record of unknown) if (await this.#hangs(record)) await this.#killHung(record);
    return unknown.length === 0 ? records : records.filter(isRunning);
  }

  /** Returns why a process must be replaced although it has the right signature, or undefined if it can stay. */
  #reasonToReplace(record: ProcessRecord | undefined): string | undefined {
    if (record === undefined) return undefined;
    const { pid } = record;
    if (!existsSync(this.path(this.#options.socketOf(pid)))) return 'its control socket is gone';
    // Updated files count only when an agent takes a process over, so the administrator chooses the time by restarting the
    // agent.
    const files = pid === this.pid ? [] : findReplacedFiles(pid);
    return files.length === 0 ? undefined : `it runs an old version of ${files.join(', ')}`;
  }

  /**
   * Prepares the replacement of `former`, before it gets its stop signal. `signature` is given if a new process is
   * needed. It then tries to start that process with the listeners of `former`, and returns its record.
   */
  async #prepareReplacement(
    former: ProcessRecord,
    flaw?: string,
    signature?: string,
  ): Promise<ProcessRecord | undefined> {
    const { name, log, beforeReplace, reason = 'its program or settings have changed' } = this.#options;
    log.info(`replacing ${name}`, { pid: former.pid, reason: flaw ?? reason });
    await beforeReplace?.(former.pid);
    return signature === undefined ? undefined : this.#startSuccessor(former, signature);
  }

  /** Starts a process with the listeners of `former`. Returns undefined if that is not possible. */
  async #startSuccessor(former: ProcessRecord, signature: string): Promise<ProcessRecord | undefined> {
    const { name, namespace, handOver, log } = this.#options;
    try {
      if (handOver === undefined || statSync(`/proc/${former.pid}/ns/net`).ino !== statSync(namespace).ino)
        return undefined;
      const record = await this.#spawn(signature, handOver.flags);
      await this.#untilReady(record);
      return record;
    } catch (error) {
      log.info(`${name} gets new listeners`, { reason: describeError(error) });
      return undefined;
    }
  }

  /** Signals processes to stop, and kills those whose time is up. */
  #retire(records: readonly ProcessRecord[]): void {
    const { folder, finishMs = STOP_MS } = this.#options;
    const last = Number.MAX_SAFE_INTEGER;
    const newestFirst = records.toSorted((a, b) => (b.deadline ?? last) - (a.deadline ?? last));
    for (const [at, record] of newestFirst.entries())
      retire(folder, record, at < MAX_REPLACED ? finishMs : STOP_MS);
  }

  async #hangs({ pid }: ProcessRecord): Promise<boolean> {
    const askedAt = monotonicClock.now();
    const isHung = await hangs(pid, (aborted) => this.#options.probe(pid, aborted), this.#closing.signal);
    if (isHung) this.#gapSince ??= askedAt;
    return isHung;
  }

  async #killHung(record: ProcessRecord): Promise<void> {
    this.#options.log.warn(`${this.name} does not answer, killing it`, { pid: record.pid });
    this.#lastEnd = { at: monotonicClock.now(), cause: 'stopped answering' };
    signal(record, 'SIGKILL');
    await untilEnded(record, KILL_MS);
  }

  /** Forgets the current process. If it has ended, reports that, unless it was killed because it hung. */
  #forgetCurrent(): void {
    const record = this.#current;
    this.#current = undefined;
    if (record === undefined || isRunning(record)) return;
    if (this.#probe?.record === record && this.#probe.isHung === true) return;
    this.#lastEnd = { at: monotonicClock.now(), cause: 'ended unexpectedly' };
    this.#gapSince ??= this.#lastEnd.at;
    this.#options.log.warn(`${this.name} has ended, restarting it`, {
      output: outputIn(this.#options.folder),
    });
  }

  #createFolders(): void {
    mkdirSync(this.path(''), { recursive: true });
    chmodSync(this.#options.folder, 0o700);
    chownSync(this.path(''), 0, proxyUserId(this.#options));
    // The proxy can create its sockets here, but the sticky bit keeps it from replacing the agent's files.
    chmodSync(this.path(''), 0o1770);
  }

  async #spawn(signature: string, flags: readonly string[] = []): Promise<ProcessRecord> {
    const { name, command, log } = this.#options;
    this.#createFolders();
    this.#writeFiles();
    const options = { ...this.#options, command: [...command, ...flags], cwd: this.path(''), signature };
    const record = await spawnProxy(options);
    log.info(`started ${name}`, { pid: record.pid });
    return record;
  }

  async #untilReady(record: ProcessRecord): Promise<void> {
    const deadline = monotonicClock.now() + START_MS;
    while (!(await this.#options.isReady(record.pid).catch(() => false))) {
      if (!isRunning(record)) throw startError(this.name, outputIn(this.#options.folder) || 'it has ended');
      if (monotonicClock.now() > deadline) {
        signal(record, 'SIGKILL');
        throw startError(this.name, 'it does not respond');
      }
      await sleep(POLL_MS);
    }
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
  if (existsSync(helperFolder(folder))) await stopProxyProcess(helperFolder(folder), limitMs);
}
