/**
 * Runs a member of etcd on this host, independent of a service that the distribution may have. It continues while the
 * agent restarts.
 */
import { spawn } from 'node:child_process';
import { closeSync, copyFileSync, existsSync, openSync, readFileSync, statSync, truncateSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import {
  describeError,
  HostError,
  monotonicClock,
  findReplacedFiles,
  replacedFilesWarning,
} from '../../base/core/index.ts';
import type { Comparison, Log } from '../../base/core/index.ts';
import { CERTIFICATE_FILES, REVOKED_FILE } from './membership.ts';
import type { Membership } from './membership.ts';

export const CLIENT_PORT = 2479;
export const PEER_PORT = 2480;
const LOG_FILE = 'etcd.log';
const STOP_MS = 5_000;
const RETRY_MS = 100;
/** etcd logs 100 MB a day while it cannot reach a majority. */
const MAX_LOG = 10_000_000;
const FATAL = / C \| |^panic: |^fatal error: |"level":"(?:fatal|panic)"/;
/** Reasons for an end that other data would not remove. */
const OF_HOST =
  /address already in use|cannot assign requested address|no space left|read-only file system|too many open files/;
/** A member counts as damaged if it has ended so many times in a row, each within this time after its start. */
const [DAMAGED_ENDS, STABLE_MS] = [3, 15_000];

export function etcdUrl(address: string, port: number): string {
  return `https://${address.includes(':') ? `[${address}]` : address}:${port}`;
}

function etcdArguments(folder: string, { node, address, etcd }: Membership): string[] {
  const [client, peer] = [etcdUrl(address, CLIENT_PORT), etcdUrl(address, PEER_PORT)];
  const file = (name: keyof typeof CERTIFICATE_FILES): string => join(folder, CERTIFICATE_FILES[name]);
  const trust = (prefix: string): string[] => [
    ...[`--${prefix}client-cert-auth`, `--${prefix}trusted-ca-file`, file('authority')],
    ...[`--${prefix}cert-file`, file('certificate'), `--${prefix}key-file`, file('key')],
  ];
  const revoked = join(folder, REVOKED_FILE);
  return [
    ...['--name', node, '--data-dir', join(folder, 'etcd')],
    ...[
      '--listen-client-urls',
      `${client},${etcdUrl('127.0.0.1', CLIENT_PORT)}`,
      '--advertise-client-urls',
      client,
    ],
    ...['--listen-peer-urls', peer, '--initial-advertise-peer-urls', peer],
    ...['--initial-cluster', etcd!.peers, '--initial-cluster-state', etcd!.state],
    // a member that was disconnected does not force an election when it is connected again
    '--pre-vote',
    ...['--auto-compaction-mode', 'periodic', '--auto-compaction-retention', '1h'],
    ...[...trust(''), ...trust('peer-'), '--client-crl-file', revoked, '--peer-crl-file', revoked],
    ...['--log-level', 'warn'],
  ];
}

/** Where etcd was found last. A host publishes each second whether it has it. */
let installed: { path: string; file: string | undefined } | undefined;

/** Whether etcd is installed on this host. */
export function hasEtcd(path = process.env['PATH'] ?? ''): boolean {
  if (installed?.path === path && existsSync(installed.file ?? '')) return true;
  installed = {
    path,
    file: path
      .split(':')
      .map((folder) => join(folder, 'etcd'))
      .find(existsSync),
  };
  return installed.file !== undefined;
}

/** Returns the running process with this data folder. */
function runningIn(folder: string): { pid: number; command: string[] } | undefined {
  try {
    const pid = Number(readFileSync(join(folder, 'etcd.pid'), 'utf8'));
    const command = readFileSync(`/proc/${pid}/cmdline`, 'utf8').split('\0');
    return command.includes(join(folder, 'etcd')) ? { pid, command } : undefined;
  } catch {
    return undefined;
  }
}

/** Returns why etcd has ended, from its log after `offset`. The log is JSON since version 3.5. */
function reasonIn(log: string, offset: number): string {
  if (!existsSync(log)) return ''; // this host has left the cluster
  const bytes = readFileSync(log);
  const lines = bytes
    .toString('utf8', offset < bytes.length ? offset : 0)
    .trimEnd()
    .split('\n');
  // a panic is followed by its stack
  const line = lines.find((each) => FATAL.test(each)) ?? lines.at(-1) ?? '';
  return (/(?:"error":"| C \| )([^"]*)/.exec(line) ?? /"msg":"([^"]*)/.exec(line))?.[1] ?? line;
}

export class EtcdProcess {
  readonly #folder: string;
  readonly #log: Log;
  #problem: string | undefined;
  #startedAt = 0;
  #isFirstStart = true;
  /** The ends in a row, with the reason of the last one. */
  #ends: { count: number; reason: string } | undefined;

  constructor(folder: string, log: Log) {
    this.#folder = folder;
    this.#log = log;
  }

  /** Why the member has ended after its last start; undefined while it runs. */
  get problem(): string | undefined {
    return this.#problem;
  }

  /** Why the member ends again and again. Stays during each new start, until that has lasted. */
  get lastingProblem(): string | undefined {
    const isRepeated = (this.#ends?.count ?? 0) > 1 && !this.#hasLasted();
    return this.#problem ?? (isRepeated ? this.#ends?.reason : undefined);
  }

  /** Whether the member ends after each start, for a reason that may be in its data. */
  get isDamaged(): boolean {
    const problem = this.lastingProblem;
    return problem !== undefined && !OF_HOST.test(problem) && (this.#ends?.count ?? 0) >= DAMAGED_ENDS;
  }

  /** Finds a member whose program has been updated since its start. */
  get comparison(): Comparison {
    return {
      name: 'the program of etcd',
      differences: () => replacedFilesWarning('etcd', runningIn(this.#folder)?.pid),
    };
  }

  #hasLasted(): boolean {
    return monotonicClock.now() - this.#startedAt > STABLE_MS;
  }

  /**
   * Starts the member if it does not run. The first call also replaces one whose program has been updated. Throws
   * HostError ETCD_MISSING if etcd is not installed.
   */
  async start(membership: Membership): Promise<void> {
    this.#limitLog();
    const running = runningIn(this.#folder);
    const current = ['--client-crl-file', etcdUrl(membership.address, PEER_PORT)];
    const isUpdated = this.#isFirstStart && running && findReplacedFiles(running.pid).length > 0 && hasEtcd();
    this.#isFirstStart = false;
    // other arguments are those of an earlier version of weir, or of the host's former address
    if (!isUpdated && current.every((argument) => running?.command.includes(argument))) return;
    if (running !== undefined) await this.stop();
    await this.#spawn(membership);
  }

  /**
   * @error ETCD_MISSING This host has to run an etcd member, but etcd is not installed: `apt-get install etcd-server`.
   * Hosts that only join do not need it.
   */
  async #spawn(membership: Membership): Promise<void> {
    if (this.#problem === undefined) this.#ends = undefined;
    this.#problem = undefined;
    const log = join(this.#folder, LOG_FILE);
    const output = openSync(log, 'a', 0o600);
    const offset = statSync(log).size;
    this.#startedAt = monotonicClock.now();
    const child = spawn('etcd', etcdArguments(this.#folder, membership), {
      detached: true,
      stdio: ['ignore', output, output],
      cwd: this.#folder,
    });
    closeSync(output);
    await new Promise<void>((resolve, reject) => {
      child.once('spawn', resolve);
      child.once('error', (cause) =>
        reject(
          new HostError('ETCD_MISSING', 'start etcd', { cause, hint: 'install the package etcd-server' }),
        ),
      );
    });
    child.unref();
    child.once('exit', (code) => {
      if (code === null || code === 0) return;
      this.#problem = reasonIn(log, offset);
      const before = this.#hasLasted() ? 0 : (this.#ends?.count ?? 0);
      this.#ends = { count: before + 1, reason: this.#problem };
    });
    try {
      await writeFile(join(this.#folder, 'etcd.pid'), String(child.pid));
    } catch (error) {
      child.kill('SIGKILL'); // `stop` needs the stored process ID
      throw error;
    }
    this.#log.info('started etcd', { pid: child.pid ?? 0 });
  }

  /** Keeps the last part of etcd's log if there is space for it. etcd continues to write to the same file. */
  #limitLog(): void {
    const log = join(this.#folder, LOG_FILE);
    if ((statSync(log, { throwIfNoEntry: false })?.size ?? 0) < MAX_LOG) return;
    try {
      copyFileSync(log, `${log}.1`);
    } catch (error) {
      this.#log.warn('deleted the log of etcd without a copy', { reason: describeError(error) });
    }
    truncateSync(log);
  }

  /** Resolves when the member has ended. */
  async stop(): Promise<void> {
    for (let waited = 0; ; waited += RETRY_MS) {
      const running = runningIn(this.#folder);
      this.#problem = this.#ends = undefined;
      if (running === undefined) return;
      try {
        process.kill(running.pid, waited < STOP_MS ? 'SIGTERM' : 'SIGKILL');
      } catch (error) {
        this.#log.debug('cannot stop etcd', { reason: describeError(error) });
      }
      await sleep(RETRY_MS);
    }
  }
}
