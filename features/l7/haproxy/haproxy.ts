/**
 * Runs HAProxy, the proxy that enforces users' rules on HTTP requests, gRPC calls and TLS server names. The agent calls
 * `apply` whenever rules, secrets or DNS answers change them. This file then starts HAProxy or takes over the running
 * process, and loads the rules and certificates. It also turns HAProxy's log into records: one for each request, with
 * its verdict.
 *
 * Changed rules reach the running process as maps (HAProxy's lookup tables), through its control socket. Only a change
 * of the configuration needs a new process, such as a further header to change or a new CA.
 *
 * - A "site" is a group of server names whose TLS the proxy intercepts (decrypts), and which have the same rules.
 */
import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { HostError, Listeners, replaceFile, type Task } from '../../../base/core/index.ts';
import { type Direction, fieldKey, selectsName } from '../../../policy/index.ts';
import {
  type Engine,
  type EngineOptions,
  type RequestRecord,
  type InterceptedName,
  type Slot,
  TERMINATING,
} from '../engine.ts';
import { checkerProcess } from '../checker/checker-process.ts';
import { connectionLimits, fileLimit } from '../limits.ts';
import { STOP_MS, ProxyProcess, SHARED, stopProxyProcess, workFolder } from '../../../base/process/index.ts';
import { listHeaderUses, SecretHeaders } from '../secret-headers.ts';
import { FAILURES_MAP, FAILURES_TEXT } from './causes.ts';
import { Certificates } from './certificates.ts';
import { FINISH_MS, haproxyConfig, SOCKET } from './config.ts';
import { SPOE_FILE, SPOE_TEXT } from './check-config.ts';
import { ask, busyKeys, type Control, followRing, KeptControl, processId, readRing } from './control.ts';
import { findHaproxy } from './find.ts';
import { HANDSHAKE, parseHandshake } from './handshake-record.ts';
import { LoadedMaps, type MapChanges } from './loaded-maps.ts';
import { LogProgress } from './log-progress.ts';
import { bodyLines, joinMaps, slotLines, type SlotLines } from './maps.ts';
import { McpStreams } from './mcp-streams.ts';
import { loggedAt, RING } from './records.ts';
import { recordParser } from './record-cache.ts';
import { ReplacedLogs } from './replaced.ts';
import { YOUNG_MS } from './rules-config.ts';
import { ServerSessions } from './server-sessions.ts';
import { CLIENTS_MAP } from './interception-maps.ts';
import { InterceptionPlanner } from './interception-plan.ts';
import { canTerminate } from './terminating.ts';
import { SavedTlsSetup } from './tls-setup.ts';

const LIMIT_CHECK_MS = 2_000;
const REPLACING_MS = 10;
const CONFIG_FILE = 'haproxy.cfg';
/** HAProxy's flag for reusing buffers instead of calling malloc for each request. */
const POOLS = '-dMglobal';
const ATTEMPTS = 6;
const RETRY_MS = 100;
/** The headers that every process can change. The most common ones come first, because HAProxy tries them in turn. */
const USUAL_HEADERS = `
  authorization x-api-key api-key x-goog-api-key apikey private-token x-auth-token ocp-apim-subscription-key cookie
  user-agent
`
  .trim()
  .split(/\s+/);

export interface HaproxyOptions extends EngineOptions {
  /** Finds the program. Default: `findHaproxy`. */
  find?: typeof findHaproxy;
  /** The limit of open files, from which the limits of connections follow. Default: the agent's own limit. */
  maxFiles?: number;
}

/**
 * Returns the engine. HAProxy starts with the first `apply`, which ignores Kafka slots and can reject with HostError
 * PROXY_FAILED.
 */
export function openHaproxy(options: HaproxyOptions): Engine {
  return new Haproxy(options);
}

class Haproxy implements Engine {
  readonly onRequest = new Listeners<[record: RequestRecord]>();
  readonly onLost = new Listeners<[count: number]>();
  readonly #options: HaproxyOptions;
  #process: ProxyProcess | undefined;
  #checker: ProxyProcess | undefined;
  /** The first start of the checker, while it is in progress. */
  #checkerStart: Promise<void> | undefined;
  #reader: Task | undefined;
  readonly #replacedLogs: ReplacedLogs;
  /** Whether `apply` is replacing the process. For a moment, nothing reads the old one's log then. */
  #isReplacing = false;
  #limitCheck: Task | undefined;
  /** The warning about a connection limit, while one is reached. */
  #limitWarning: string | undefined;
  readonly #logPosition: ReadPosition;
  readonly #logProgress = new LogProgress();
  readonly #changedNames: ChangedNames;
  readonly #secretHeaders = new SecretHeaders();
  #slots: readonly Slot[] = [];
  /** The map lines of each slot, cached by the JSON of its rules. */
  #linesByRules = new Map<string, SlotLines>();
  /** The maps with the rules of `#slots`. */
  #slotMaps: Map<string, string[]> | undefined;
  readonly #maps = new LoadedMaps();
  readonly #control = new KeptControl();
  readonly #planner = new InterceptionPlanner();
  #siteProblems: readonly string[] = [];
  readonly #tlsSetup: SavedTlsSetup;
  readonly #certificates = new Certificates();
  readonly #sessions: ServerSessions;
  readonly #streams = new McpStreams();

  constructor(options: HaproxyOptions) {
    this.#options = options;
    this.#replacedLogs = new ReplacedLogs(options.supervisor);
    this.#logPosition = new ReadPosition(options.folder);
    this.#tlsSetup = new SavedTlsSetup(options.folder);
    this.#changedNames = new ChangedNames(options.folder);
    this.#sessions = new ServerSessions(options);
    this.onRequest.add((record) => this.#sessions.count(record));
  }

  get process(): ProxyProcess | undefined {
    return this.#process;
  }

  get helper(): ProxyProcess | undefined {
    return this.#checker;
  }

  get problem(): string | undefined {
    return (
      this.#process?.problem ??
      this.#checker?.problem ??
      this.#limitWarning ??
      this.#siteProblems[0] ??
      [...this.#linesByRules.values()].flatMap(({ problems }) => problems)[0]
    );
  }

  get isDue(): boolean {
    return this.#sessions.isDue;
  }

  async apply(slots: readonly Slot[]): Promise<void> {
    this.#secretHeaders.add(slots);
    const expected = this.#options.expected?.();
    const sites = this.#planner.plan(slots, this.#options.roots?.() ?? '', expected);
    // Both calls also record the new needs. Each returns true if the configuration, and so the process, has to change.
    const reason = [
      this.#changedNames.add(slots, this.#options.secretHeaders?.()) &&
        'a secret or rule changes a further header',
      this.#tlsSetup.cover(sites) && 'the roots have changed, or a rule has a new certificate',
    ].find((text) => text !== false);
    this.#isReplacing = reason !== undefined;
    using _ = { [Symbol.dispose]: (): void => void (this.#isReplacing = false) };
    if (reason !== undefined) await this.#release();
    const process = (this.#process ??= this.#createProcess(reason));
    this.#setSiteProblems(sites.problems);
    const maps = this.#maps.write(process, new Map([...this.#translate(slots), ...sites.maps]));
    this.#certificates.write(process, sites, this.#tlsSetup.current);
    const checking = this.#startChecker(slots, expected);
    const send = (): Promise<void> =>
      this.#control.use(process.path(SOCKET), (control) => this.#load(process, control, maps));
    // A container waits for its DNS answer until the new name is loaded. So that update skips the check that HAProxy
    // runs: a successful command proves it too.
    await (maps.addsOnlyNames && process.isReady
      ? send().catch(() => retrying(process, send))
      : retrying(process, send));
    await checking;
  }

  /** Sends the changed certificates and maps to the running process, in an order that fails no handshake. */
  async #load(process: ProxyProcess, control: Control, maps: MapChanges): Promise<void> {
    const certificates = this.#certificates;
    // Certificates go first, so that no map leads a name to a listener that lacks its certificate. A listener of
    // terminating.ts refuses a name until it has both the certificate and the map line, so these can load together.
    if (maps.addsOnlyNames && certificates.changesOnlySlotLists(process))
      await Promise.all([certificates.add(process, control), maps.load(control)]);
    else await certificates.add(process, control).then(() => maps.load(control));
    await certificates.removeOthers(process, control);
    await this.#sessions.load(control, this.#tlsSetup.current);
  }

  /**
   * Starts the checker if a slot needs it, or if `expected` has names that will soon be intercepted. Waits for the
   * start only in the first case. Never rejects: without the checker, only the requests that need it are denied, and
   * `problem` says why.
   */
  async #startChecker(
    slots: readonly Slot[],
    expected: ReadonlyMap<string, string> = new Map(),
  ): Promise<void> {
    if (this.#checker !== undefined && this.#checkerStart === undefined) return;
    const isNeeded = slots.some(needsChecker);
    if (this.#checker === undefined && (isNeeded || expected.size > 0)) {
      this.#checker = checkerProcess(this.#options);
      const ended = (): void => void (this.#checkerStart = undefined);
      this.#checkerStart = this.#checker.start().then(ended, ended);
    }
    if (isNeeded) await this.#checkerStart;
  }

  /** Returns the listener for new connections of a slot: the faster one of terminating.ts, if the slot can use it. */
  listenerOf(number: number): number {
    const slot = this.#findSlot(number);
    return slot !== undefined && canTerminate(slot) ? number + TERMINATING.offset : number;
  }

  async catchUp(signal: AbortSignal): Promise<void> {
    while (this.#isReplacing) await sleep(REPLACING_MS, undefined, { signal });
    const socket = this.#process?.isReady === true ? this.#process.path(SOCKET) : undefined;
    if (socket !== undefined) await this.#logProgress.catchUp(() => readRing(socket, RING, signal), signal);
    await this.#replacedLogs.catchUp(signal);
  }

  async stop(): Promise<void> {
    await this.close();
    await stopProxyProcess(this.#options.folder, STOP_MS);
  }

  async close(): Promise<void> {
    await this.#release();
    await this.#checker?.close();
    this.#checker = undefined;
    await this.#replacedLogs.close();
  }

  /** Drops the agent's hold on the current process, which keeps running. The next `apply` takes it over or replaces it. */
  async #release(): Promise<void> {
    await this.#process?.close();
    this.#control.close();
    await this.#reader?.stop();
    await this.#limitCheck?.stop();
    this.#logPosition.save();
    this.#process = this.#reader = this.#limitCheck = this.#limitWarning = undefined;
    this.#maps.forget();
    this.#certificates.forget();
    this.#linesByRules.clear();
    this.#slotMaps = undefined;
  }

  /** Stores the problems of the intercepted names for `problem`, and logs the new ones. */
  #setSiteProblems(problems: readonly string[]): void {
    for (const problem of problems)
      if (!this.#siteProblems.includes(problem)) this.#options.log.warn(problem);
    this.#siteProblems = problems;
  }

  /** Returns the lines of the maps with the slots' own rules, by file name. Unchanged slots come from the cache. */
  #translate(slots: readonly Slot[]): Map<string, string[]> {
    const [known, former] = [this.#linesByRules, this.#slots];
    this.#slots = slots.filter(({ kind }) => kind !== 'kafka').toSorted((a, b) => a.number - b.number);
    if (this.#slotMaps !== undefined && haveSameRules(former, this.#slots)) return this.#slotMaps;
    this.#slotMaps = undefined;
    this.#linesByRules = new Map();
    const entries = this.#slots.map((slot): [Slot, SlotLines] => {
      const json = JSON.stringify([slot.number, slot.egress, slot.ingress]);
      const lines = known.get(json) ?? slotLines(slot);
      if (!known.has(json)) for (const problem of lines.problems) this.#options.log.warn(problem);
      this.#linesByRules.set(json, lines);
      return [slot, lines];
    });
    return (this.#slotMaps = joinMaps(new Map(entries)));
  }

  /**
   * Writes the configuration, and returns the process without starting it. `reason` says why an old one is replaced.
   */
  #createProcess(reason: string | undefined): ProxyProcess {
    const { find = findHaproxy, maxFiles = fileLimit(), recordsValues, threads } = this.#options;
    const program = find();
    if ('problem' in program) throw new HostError('PROXY_FAILED', program.problem);
    const [hasIpv6, changedNames] = [existsSync('/proc/net/if_inet6'), this.#changedNames.all];
    const config = haproxyConfig({
      version: program.version,
      hasIpv6,
      recordsValues,
      maxFiles,
      threads,
      changedNames,
      tls: this.#tlsSetup.current,
    });
    const process: ProxyProcess = new ProxyProcess({
      ...this.#options,
      name: 'the HTTP proxy',
      // HAProxy needs a working folder that it can enter by its absolute path.
      command: [program.path, '-db', POOLS, '-C', '/', '-f', `${SHARED}/${CONFIG_FILE}`],
      shared: workFolder(this.#options.folder),
      version: `${program.version} ${createHash('sha256')
        .update(config + SPOE_TEXT)
        .digest('hex')}`,
      stopSignal: 'SIGUSR1',
      finishMs: FINISH_MS,
      reason,
      socketOf: () => SOCKET,
      beforeReplace: (pid) => this.#followReplaced(process.path(SOCKET), pid),
      handOver: { flags: ['-x', `${SHARED}/${SOCKET}`], lingerMs: YOUNG_MS },
      probe: (_, signal) => ask(process.path(SOCKET), 'show info', signal),
      isReady: async (pid) => (await processId(process.path(SOCKET))) === pid,
    });
    process.write(CONFIG_FILE, config);
    process.write(SPOE_FILE, SPOE_TEXT);
    process.write(FAILURES_MAP, FAILURES_TEXT);
    process.write(CLIENTS_MAP, '');
    process.onReady.add(() => this.#followLog(process.path(SOCKET)));
    process.onReady.add(() => this.#sessions.forget());
    process.onReady.add(() => this.#control.close());
    this.#limitCheck = this.#options.supervisor.start({
      name: 'check the limits of the HTTP proxy',
      afterMs: LIMIT_CHECK_MS,
      everyMs: LIMIT_CHECK_MS,
      run: async () => {
        // A failure is ignored here, because `ProxyProcess` reports the problems of the process.
        const limit = await reachedLimit(process.path(SOCKET), maxFiles).catch(() => undefined);
        if (limit !== undefined && this.#limitWarning === undefined) this.#options.log.warn(limit);
        this.#limitWarning = limit;
        this.#logPosition.save();
      },
    });
    return process;
  }

  /** Starts to read the log of the process that now has the control socket. */
  #followLog(socket: string): void {
    // The previous reader may still be connected to a process that was replaced.
    void this.#reader?.stop();
    this.#reader = this.#options.supervisor.start({
      name: 'read the requests of the HTTP proxy',
      everyMs: 1_000,
      maxRetryMs: 1_000,
      run: async (signal, works) => {
        const since = this.#logPosition.time;
        await followRing(socket, RING, signal, (lines) => {
          works();
          for (const line of lines) this.#report(line, since);
          this.#logProgress.add(lines, true);
          this.#logPosition.time = Math.max(this.#logPosition.time, loggedAt(lines.at(-1) ?? '') + 1);
        });
      },
    });
  }

  #followReplaced(socket: string, pid: number): Promise<void> {
    const since = this.#logPosition.time;
    return this.#replacedLogs.follow(socket, pid, (lines) => {
      for (const line of lines) this.#report(line, since);
      this.#logProgress.add(lines, false);
    });
  }

  /**
   * Emits the record for a log line, unless the line is older than `since`, or the number of lines that HAProxy
   * dropped.
   */
  #report(line: string, since: number): void {
    const record = line.startsWith(HANDSHAKE)
      ? parseHandshake(line, since, { directionOf: this.#directionOf, find: this.#findSlot })
      : this.#parse(line, since);
    const lost = record === undefined ? /^(\d+) events? dropped/.exec(line)?.[1] : undefined;
    if (record !== undefined) this.onRequest.emit(this.#secretHeaders.hide(record));
    if (record?.endsStreams && this.#process) void this.#streams.end(this.#process.path(SOCKET), record);
    if (lost !== undefined) this.onLost.emit(Number(lost));
  }

  readonly #findSlot = (number: number): Slot | undefined =>
    this.#slots.find((each) => each.number === number);

  /**
   * Returns whether a refusal that no rule has decided is reported as egress or ingress. If the slot's number is
   * unknown, it uses a slot that intercepts the server name.
   */
  readonly #directionOf = (number: number, serverName = ''): Direction => {
    const fits = ({ name }: InterceptedName): boolean => name === '' || selectsName(name, serverName);
    const slot =
      this.#findSlot(number) ??
      this.#slots.find(({ sites = [] }) => sites.some(({ names }) => names.some(fits)));
    return slot?.egress === undefined ? 'ingress' : 'egress';
  };

  readonly #parse = recordParser(this.#directionOf);
}

/** Whether two lists of slots have the very same objects as rules, as they do before and after a DNS answer. */
function haveSameRules(a: readonly Slot[], b: readonly Slot[]): boolean {
  return (
    a.length === b.length &&
    a.every(
      ({ number, egress, ingress }, at) =>
        number === b[at]?.number && egress === b[at].egress && ingress === b[at].ingress,
    )
  );
}

/**
 * Returns whether a slot needs the checker. With intercepted names it always does, to name the operations of denied
 * requests.
 */
function needsChecker(slot: Slot): boolean {
  return slot.kind === 'http' ? bodyLines('', slot).length > 0 : (slot.sites ?? []).length > 0;
}

/** Runs `load`, and repeats it after a failure. Before each attempt, it starts the process unless that runs. */
async function retrying(process: ProxyProcess, load: () => Promise<void>): Promise<void> {
  for (let attempt = 1; ; attempt++) {
    await process.start();
    try {
      return await load();
    } catch (error) {
      // A process that has been killed closes its sockets some time before it is gone.
      if (attempt === ATTEMPTS) throw error;
      await sleep(RETRY_MS * attempt);
    }
  }
}

/** Resolves to a warning if a client or a slot has as many connections as it may have. */
async function reachedLimit(socket: string, maxFiles: number): Promise<string | undefined> {
  const { client, slot } = connectionLimits(maxFiles);
  const [address] = await busyKeys(socket, 'clients', client);
  if (address !== undefined) return `the HTTP proxy refuses connections of ${address}, which has ${client}`;
  const [full] = await busyKeys(socket, 'slots', slot);
  return full && `the HTTP proxy refuses connections for a set of rules that has ${slot}`;
}

/** Remembers up to when HAProxy's log was read, so that the next agent reports the requests after that. */
export class ReadPosition {
  /** The time of the first line that is not reported yet. */
  time = 0;
  readonly #path: string;
  #saved = 0;

  constructor(folder: string) {
    this.#path = join(folder, 'read-until');
    if (existsSync(this.#path)) this.time = this.#saved = Number(readFileSync(this.#path, 'utf8')) || 0;
  }

  /** Writes the position to its file. After a crash, the lines since the last call are reported again. */
  save(): void {
    if (this.time !== this.#saved) writeFileSync(this.#path, String(this.time));
    this.#saved = this.time;
  }
}

/**
 * The headers that HAProxy can change. Their names are in its configuration, so a new name needs a new process. No name
 * is ever removed. They are saved in a file, because the next agent must generate the same configuration to keep the
 * process.
 */
export class ChangedNames {
  readonly #folder: string;
  readonly #file: string;

  constructor(folder: string) {
    this.#folder = folder;
    this.#file = join(folder, 'changed-headers');
  }

  get all(): string[] {
    const saved = existsSync(this.#file) ? readFileSync(this.#file, 'utf8').split('\n') : [];
    return [...new Set([...USUAL_HEADERS, ...saved])];
  }

  /**
   * Adds the headers that the slots change, and returns whether one is new. The names in `expected` are added before a
   * slot has them: otherwise a DNS answer would replace the process, and reset the handshakes in progress.
   */
  add(slots: readonly Slot[], expected: readonly string[] = []): boolean {
    const changed = listHeaderUses(slots).filter(
      ({ mismatch }) => mismatch !== undefined && mismatch !== 'LOG',
    );
    const needed = [...changed.map(({ name }) => name), ...expected.map(fieldKey)].filter(
      (name) => !USUAL_HEADERS.includes(name),
    );
    if (needed.length === 0) return false;
    const { all } = this;
    if (needed.every((name) => all.includes(name))) return false;
    mkdirSync(this.#folder, { recursive: true, mode: 0o700 });
    replaceFile(this.#file, [...new Set([...all, ...needed])].join('\n'));

    return true;
  }
}
