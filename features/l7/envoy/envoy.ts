/**
 * Runs Envoy as the proxy that enforces rules on HTTP, gRPC and TLS server names, on hosts that set `proxy-engine:
 * envoy` instead of the default HAProxy. Envoy does not intercept (decrypt) TLS here, so rules that need that allow
 * nothing.
 *
 * The class implements `Engine`, the agent's interface to a proxy (../engine.ts). `apply` gets the rules as slots. It
 * translates each slot into "decisions", an ordered list of conditions with verdicts (decisions.ts). It writes them to
 * the files that Envoy watches, and waits until Envoy's statistics show the new version. A background task turns
 * Envoy's access log into the records of requests that `weir observe` shows.
 */
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { closeSync, existsSync, readFileSync } from 'node:fs';
import { Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { HostError, KeyedLock, Listeners, monotonicClock, type Task } from '../../../base/core/index.ts';
import { inNetworkNamespace, openServer, startConnecting } from '../../../base/kernel/index.ts';
import type { Direction } from '../../../policy/index.ts';
import {
  type Engine,
  type EngineOptions,
  FIRST_PORT,
  type RequestRecord,
  type Slot,
  SLOTS,
} from '../engine.ts';
import { connectionLimits, fileLimit } from '../limits.ts';
import {
  readRecords,
  STOP_MS,
  writeRecord,
  ProxyProcess,
  stopProxyProcess,
  workFolder,
} from '../../../base/process/index.ts';
import { AccessLog, MAX_FILE_SIZE } from './access-log.ts';
import { ask, statistics, total } from './admin.ts';
import { envoyConfig, SOCKET, WORK } from './config.ts';
import { type Decisions, refusedNamesIn, slotDecisions } from './decisions.ts';
import { findEnvoy } from './find.ts';
import { RecordReader } from './records.ts';
import { buildResource, type EnvoyKind, KINDS, type Resource, resourceFile } from './resources.ts';

const CONFIG_FILE = 'envoy.json';
const READ_MS = 50;
const CHECK_MS = 2_000;
/**
 * The start of a command that limits the size of Envoy's files. A write beyond the limit fails, and would also end the
 * process if it did not ignore the signal.
 */
const WITH_FILE_SIZE_LIMIT = [
  'env',
  '--ignore-signal=XFSZ',
  'prlimit',
  `--fsize=${MAX_FILE_SIZE}`,
  '--core=0',
  '--',
];
const LOOPBACK = '127.0.0.1';
const LOAD_MS = 30_000;
const POLL_MS = 5;
const FAILURES = /\.update_(rejected|failure)$/;
const FLAGS = [
  // Hot restart is not used, so Envoy needs neither a socket nor shared memory for a later process.
  '--disable-hot-restart',
  ...['--concurrency', '1', '--log-level', 'warn', '--file-flush-interval-msec', String(READ_MS)],
];
/** Matches the statistics that count HTTP requests and TLS connections in progress. */
const IN_PROGRESS = String.raw`^http\.requests\.downstream_rq_active$|^listener\.tls\.downstream_cx_active$`;

/**
 * Returns the engine. Envoy starts with the first `apply`, which ignores Kafka slots and can reject with HostError
 * PROXY_FAILED. `program` is the absolute path of Envoy; by default it is looked up in PATH.
 */
export function openEnvoy(options: EngineOptions, program?: string): Engine {
  return new Envoy(options, program);
}

class Envoy implements Engine {
  readonly onRequest = new Listeners<[record: RequestRecord]>();
  readonly onLost = new Listeners<[count: number]>();
  readonly #options: EngineOptions;
  readonly #program: string | undefined;
  readonly #accessLog: AccessLog;
  readonly #readLock = new KeyedLock();
  readonly #records: RecordReader;
  #process: ProxyProcess | undefined;
  #reader: Task | undefined;
  /** The warning that the limit of connections is reached. */
  #limitWarning: string | undefined;
  /** A warning with the names that are refused because their TLS would have to be intercepted. */
  #refusedNames: string | undefined;
  #slots: readonly Slot[] = [];
  /** The decisions of each slot, cached by the JSON of the slot. */
  #decisions = new Map<string, Decisions>();

  constructor(options: EngineOptions, program: string | undefined) {
    this.#options = options;
    this.#program = program;
    this.#accessLog = new AccessLog(options.folder);
    this.#records = new RecordReader(this.#directionOf, options.recordsValues);
  }

  get process(): ProxyProcess | undefined {
    return this.#process;
  }

  get problem(): string | undefined {
    const inRules = new Set([...this.#decisions.values()].flatMap(({ problems }) => problems));
    const unsupported = [...inRules, this.#refusedNames ?? []].flat().join('; ');
    return this.#process?.problem ?? this.#limitWarning ?? (unsupported || undefined);
  }

  async apply(slots: readonly Slot[]): Promise<void> {
    const process = (this.#process ??= this.#createProcess());
    const cached = this.#decisions;
    this.#decisions = new Map();
    this.#slots = slots.toSorted((a, b) => a.number - b.number);
    const refused = refusedNamesIn(slots);
    if (refused !== undefined && refused !== this.#refusedNames) this.#options.log.warn(refused);
    this.#refusedNames = refused;
    const resources = KINDS.map((kind) => {
      const ofKind = this.#slots.filter((slot) => slot.kind === kind);
      const lists = ofKind.map((slot) => [slot.number, this.#translate(slot, cached).list] as const);
      return [kind, buildResource(kind, lists)] as const;
    });
    await load(process, new Map(resources));
  }

  async catchUp(): Promise<void> {
    if (this.#process?.isReady !== true) return;
    const pid = this.#process.pid!;
    await this.#accessLog.written();
    await this.#readLog(pid);
  }

  async stop(): Promise<void> {
    const socket = this.#process?.path(SOCKET);
    const { folder } = this.#options;
    await this.#process?.close();
    // Mark the process as stopping before its listeners close, so that no later agent takes it over without them.
    const deadline = monotonicClock.now() + STOP_MS;
    for (const record of readRecords(folder)) writeRecord(folder, { deadline, ...record });
    // A process that does not answer has no requests to wait for.
    if (socket !== undefined) await drain(socket, deadline).catch(() => undefined);
    await this.close();
    await stopProxyProcess(folder);
  }

  async close(): Promise<void> {
    await this.#process?.close();
    await this.#reader?.stop();
    if (this.#reader !== undefined) this.#accessLog.save();
    this.#process = this.#reader = this.#limitWarning = this.#refusedNames = undefined;
    this.#decisions.clear();
  }

  #translate(slot: Slot, cached: ReadonlyMap<string, Decisions>): Decisions {
    const json = JSON.stringify(slot);
    const decisions = cached.get(json) ?? slotDecisions(slot);
    if (!cached.has(json)) for (const problem of decisions.problems) this.#options.log.warn(problem);
    this.#decisions.set(json, decisions);
    return decisions;
  }

  #createProcess(): ProxyProcess {
    const { folder } = this.#options;
    const program = findEnvoy(this.#program);
    if ('problem' in program) throw new HostError('PROXY_FAILED', program.problem);
    const config = envoyConfig({ hasIpv6: existsSync('/proc/net/if_inet6'), maxFiles: fileLimit() });
    const process: ProxyProcess = new ProxyProcess({
      ...this.#options,
      name: 'the HTTP proxy',
      command: [...WITH_FILE_SIZE_LIMIT, program.path, ...FLAGS, '--config-path', `${WORK}/${CONFIG_FILE}`],
      shared: workFolder(folder),
      version: `${program.version} ${createHash('sha256').update(config).digest('hex')}`,
      socketOf: () => SOCKET,
      // Envoy has no signal for a graceful stop, so `stop` drains it through the admin interface first.
      stopSignal: 'SIGTERM',
      probe: (_, signal) =>
        Promise.all([
          ask(process.path(SOCKET), 'GET', '/ready', signal),
          probeWorker(this.#options.namespace, signal),
        ]),
      isReady: async () => (await ask(process.path(SOCKET), 'GET', '/ready')) !== '',
    });
    process.write(CONFIG_FILE, config);
    process.onReady.add(() => (this.#reader ??= this.#startLogReader(process)));
    return process;
  }

  /** Starts the task that reads the access log, and that checks for lost lines and the connection limit. */
  #startLogReader(process: ProxyProcess): Task {
    let checkedAt = monotonicClock.now();
    return this.#options.supervisor.start({
      name: 'read the requests of the HTTP proxy',
      everyMs: READ_MS,
      maxRetryMs: 1_000,
      run: async () => {
        if (process.pid === undefined) return;
        await this.#readLog(process.pid);
        if (monotonicClock.now() - checkedAt < CHECK_MS) return;
        // A failure is ignored here, because `ProxyProcess` reports the problems of the process.
        await this.#checkLimits(process.path(SOCKET)).catch(() => undefined);
        checkedAt = monotonicClock.now();
        this.#accessLog.save();
      },
    });
  }

  #readLog(pid: number): Promise<void> {
    return this.#readLock.run('', () =>
      this.#accessLog.read(pid, (line) => {
        const record = this.#records.read(line);
        if (record !== undefined) this.onRequest.emit(record);
      }),
    );
  }

  async #checkLimits(socket: string): Promise<void> {
    const lost = await this.#accessLog.lost();
    if (lost > 0) this.onLost.emit(lost);
    const { all } = connectionLimits(fileLimit());
    const isFull = (await total(socket, String.raw`^listener\.(http|tls)\.downstream_cx_active$`)) >= all;
    const limit = isFull ? `the HTTP proxy refuses connections, because it has ${all}` : undefined;
    if (limit !== undefined && this.#limitWarning === undefined) this.#options.log.warn(limit);
    this.#limitWarning = limit;
  }

  /** Returns the side to report for a request in this slot that was refused before any rule decided. */
  readonly #directionOf = (number: number): Direction =>
    this.#slots.find((slot) => slot.number === number)?.egress === undefined ? 'ingress' : 'egress';
}

/** Closes the listeners, and waits for the requests in progress. */
async function drain(socket: string, deadline: number): Promise<void> {
  await ask(socket, 'POST', '/drain_listeners');
  while ((await total(socket, IN_PROGRESS)) > 0 && monotonicClock.now() < deadline) await sleep(100);
}

/**
 * Checks that Envoy serves requests: opens a connection and ends it, which leaves no record. Resolves when Envoy has
 * closed its side too. The admin interface has a thread of its own, so its answer would prove nothing.
 */
export async function probeWorker(namespace: string, signal: AbortSignal): Promise<void> {
  const fd = inNetworkNamespace(namespace, () => openServer(LOOPBACK, 0, 'TCP'));
  try {
    startConnecting(fd, LOOPBACK, FIRST_PORT + SLOTS.http.first);
  } catch (error) {
    closeSync(fd);
    throw error;
  }
  await once(new Socket({ fd, signal }).resume().end(), 'close');
}

interface Loaded {
  versions: Set<string>;
  failures: number;
}

/**
 * Gives Envoy new rules, and waits until it has them. Starts the process if necessary. Rejects with HostError
 * PROXY_FAILED.
 */
export async function load(
  process: ProxyProcess,
  resources: ReadonlyMap<EnvoyKind, Resource>,
): Promise<void> {
  const before = await loadedBy(process);
  for (const [kind, { version, text }] of resources) {
    const path = process.path(resourceFile(kind));
    const isLoaded = before?.versions.has(version) === true && existsSync(path);
    // The file can have a later version, which Envoy has refused or not read yet.
    if (!isLoaded || readFileSync(path, 'utf8') !== text) process.write(resourceFile(kind), text);
  }
  for (
    const deadline = monotonicClock.now() + LOAD_MS;
    monotonicClock.now() < deadline;
    await sleep(POLL_MS)
  ) {
    await process.start();
    const now = await loadedBy(process);
    if (now === undefined) continue;
    if ([...resources.values()].every(({ version }) => now.versions.has(version))) return;
    if (now.failures > (before?.failures ?? 0))
      throw new HostError(
        'PROXY_FAILED',
        `Envoy has refused the rules; see ${process.path('../output.log')}`,
      );
  }
  throw new HostError('PROXY_FAILED', 'change the rules of Envoy: no answer');
}

/**
 * Returns the versions of the rules that Envoy has loaded and the number of failed loads, or undefined if it does not
 * answer.
 */
async function loadedBy(process: ProxyProcess): Promise<Loaded | undefined> {
  const pattern = String.raw`\.decide\.(version_text|update_rejected|update_failure)$`;
  const found = await statistics(process.path(SOCKET), pattern).catch(() => undefined);
  if (found === undefined) return undefined;
  const failures = [...found].reduce(
    (sum, [name, value]) => sum + (FAILURES.test(name) ? Number(value) : 0),
    0,
  );
  return { versions: new Set(found.values()), failures };
}
