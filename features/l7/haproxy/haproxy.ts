/** The engine for HTTP, gRPC and TLS server names. */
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
  type SiteName,
  type Slot,
  TERMINATING,
} from '../engine.ts';
import { connectionLimits, fileLimit } from '../limits.ts';
import { STOP_MS } from '../process-record.ts';
import { ProxyProcess, SHARED, stopProxyProcess, workFolder } from '../process.ts';
import { listHeaderUses, SecretHeaders } from '../secret-headers.ts';
import { FAILURES_MAP, FAILURES_TEXT } from './causes.ts';
import { Certificates } from './certificates.ts';
import { FINISH_MS, haproxyConfig, SOCKET } from './config.ts';
import { ask, busyKeys, Control, followRing, processId } from './control.ts';
import { findHaproxy } from './find.ts';
import { HANDSHAKE, parseHandshake } from './handshake-record.ts';
import { LoadedMaps } from './loaded-maps.ts';
import { joinMaps, slotLines, type SlotLines } from './maps.ts';
import { loggedAt, recordParser, RING } from './records.ts';
import { ReplacedLogs } from './replaced.ts';
import { YOUNG_MS } from './rules-config.ts';
import { ServerSessions } from './server-sessions.ts';
import { CLIENTS_MAP } from './site-maps.ts';
import { SitePlanner } from './site-plan.ts';
import { canTerminate } from './terminating.ts';
import { SavedTlsSetup } from './tls-setup.ts';

const LIMIT_CHECK_MS = 2_000;
const CONFIG_FILE = 'haproxy.cfg';
/** HAProxy's flag for reusing buffers instead of calling malloc for each request. */
const POOLS = '-dMglobal';
const ATTEMPTS = 6;
const RETRY_MS = 100;
/** The headers that every process can change. The most common ones come first, because HAProxy tries them in turn. */
const USUAL = `
  authorization x-api-key api-key x-goog-api-key apikey private-token x-auth-token ocp-apim-subscription-key cookie
  user-agent
`
  .trim()
  .split(/\s+/);

export interface HaproxyOptions extends EngineOptions {
  /** Default: `findHaproxy`. */
  find?: typeof findHaproxy;
  /** Default: the agent's limit of open files. The limits of connections follow from it. */
  maxFiles?: number;
}

/** Starts nothing before the first `apply`, which ignores Kafka slots and rejects with HostError PROXY_FAILED. */
export function openHaproxy(options: HaproxyOptions): Engine {
  return new Haproxy(options);
}

class Haproxy implements Engine {
  readonly onRequest = new Listeners<[record: RequestRecord]>();
  readonly onLost = new Listeners<[count: number]>();
  readonly #options: HaproxyOptions;
  #process: ProxyProcess | undefined;
  #reader: Task | undefined;
  readonly #replaced: ReplacedLogs;
  #limitCheck: Task | undefined;
  /** The warning about the limit of connections that is reached. */
  #limit: string | undefined;
  readonly #position: ReadPosition;
  readonly #changedNames: ChangedNames;
  readonly #secretHeaders = new SecretHeaders();
  #slots: readonly Slot[] = [];
  /** By the JSON of a slot's rules. */
  #lines = new Map<string, SlotLines>();
  readonly #maps = new LoadedMaps();
  readonly #sites = new SitePlanner();
  #siteProblems: readonly string[] = [];
  readonly #setup: SavedTlsSetup;
  readonly #certificates = new Certificates();
  readonly #sessions: ServerSessions;

  constructor(options: HaproxyOptions) {
    this.#options = options;
    this.#replaced = new ReplacedLogs(options.supervisor);
    this.#position = new ReadPosition(options.folder);
    this.#setup = new SavedTlsSetup(options.folder);
    this.#changedNames = new ChangedNames(options.folder);
    this.#sessions = new ServerSessions(options);
    this.onRequest.add((record) => this.#sessions.count(record));
  }

  get process(): ProxyProcess | undefined {
    return this.#process;
  }

  get problem(): string | undefined {
    return (
      this.#process?.problem ??
      this.#limit ??
      this.#siteProblems[0] ??
      [...this.#lines.values()].flatMap(({ problems }) => problems)[0]
    );
  }

  get isDue(): boolean {
    return this.#sessions.isDue;
  }

  async apply(slots: readonly Slot[]): Promise<void> {
    this.#secretHeaders.add(slots);
    const sites = this.#sites.plan(slots, this.#options.roots?.() ?? '');
    const reason = [
      this.#changedNames.add(slots, this.#options.secretHeaders?.()) &&
        'a secret or rule changes a further header',
      this.#setup.cover(sites) && 'the roots have changed, or a rule has a new certificate',
    ].find((text) => text !== false);
    if (reason !== undefined) await this.#release();
    const process = (this.#process ??= this.#createProcess(reason));
    this.#note(sites.problems);
    const maps = this.#maps.write(process, new Map([...this.#translate(slots), ...sites.maps]));
    this.#certificates.write(process, sites, this.#setup.current);
    await retrying(process, async () => {
      using control = new Control(process.path(SOCKET));
      await this.#certificates.add(process, control);
      await maps.load(control);
      await this.#certificates.removeOthers(process, control);
      await this.#sessions.load(control, this.#setup.current);
    });
  }

  listenerOf(number: number): number {
    const slot = this.#find(number);
    return slot !== undefined && canTerminate(slot) ? number + TERMINATING.offset : number;
  }

  async stop(): Promise<void> {
    await this.close();
    await stopProxyProcess(this.#options.folder, STOP_MS);
  }

  async close(): Promise<void> {
    await this.#release();
    await this.#replaced.close();
  }

  async #release(): Promise<void> {
    await this.#process?.close();
    await this.#reader?.stop();
    await this.#limitCheck?.stop();
    this.#position.save();
    this.#process = this.#reader = this.#limitCheck = this.#limit = undefined;
    this.#maps.forget();
    this.#certificates.forget();
    this.#lines.clear();
  }

  #note(problems: readonly string[]): void {
    for (const problem of problems)
      if (!this.#siteProblems.includes(problem)) this.#options.log.warn(problem);
    this.#siteProblems = problems;
  }

  #translate(slots: readonly Slot[]): Map<string, string[]> {
    const known = this.#lines;
    this.#lines = new Map();
    this.#slots = slots.filter(({ kind }) => kind !== 'kafka').toSorted((a, b) => a.number - b.number);
    const entries = this.#slots.map((slot): [Slot, SlotLines] => {
      const json = JSON.stringify([slot.number, slot.egress, slot.ingress]);
      const lines = known.get(json) ?? slotLines(slot);
      if (!known.has(json)) for (const problem of lines.problems) this.#options.log.warn(problem);
      this.#lines.set(json, lines);
      return [slot, lines];
    });
    return joinMaps(new Map(entries));
  }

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
      tls: this.#setup.current,
    });
    const process: ProxyProcess = new ProxyProcess({
      ...this.#options,
      name: 'the HTTP proxy',
      // HAProxy needs a working folder that it can enter by its absolute path.
      command: [program.path, '-db', POOLS, '-C', '/', '-f', `${SHARED}/${CONFIG_FILE}`],
      shared: workFolder(this.#options.folder),
      version: `${program.version} ${createHash('sha256').update(config).digest('hex')}`,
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
    process.write(FAILURES_MAP, FAILURES_TEXT);
    process.write(CLIENTS_MAP, '');
    process.onReady.add(() => this.#follow(process.path(SOCKET)));
    process.onReady.add(() => this.#sessions.forget());
    this.#limitCheck = this.#options.supervisor.start({
      name: 'check the limits of the HTTP proxy',
      afterMs: LIMIT_CHECK_MS,
      everyMs: LIMIT_CHECK_MS,
      run: async () => {
        // the process reports its own problems
        const limit = await reachedLimit(process.path(SOCKET), maxFiles).catch(() => undefined);
        if (limit !== undefined && this.#limit === undefined) this.#options.log.warn(limit);
        this.#limit = limit;
        this.#position.save();
      },
    });
    return process;
  }

  #follow(socket: string): void {
    // it may still be connected to a process that was replaced
    void this.#reader?.stop();
    this.#reader = this.#options.supervisor.start({
      name: 'read the requests of the HTTP proxy',
      everyMs: 1_000,
      maxRetryMs: 1_000,
      run: async (signal, works) => {
        const since = this.#position.time;
        await followRing(socket, RING, signal, (lines) => {
          works();
          for (const line of lines) this.#report(line, since);
          this.#position.time = Math.max(this.#position.time, loggedAt(lines.at(-1) ?? '') + 1);
        });
      },
    });
  }

  #followReplaced(socket: string, pid: number): Promise<void> {
    const since = this.#position.time;
    return this.#replaced.follow(socket, pid, (lines) => {
      for (const line of lines) this.#report(line, since);
    });
  }

  #report(line: string, since: number): void {
    const record = line.startsWith(HANDSHAKE)
      ? parseHandshake(line, since, { directionOf: this.#directionOf, find: this.#find })
      : this.#parse(line, since);
    const lost = record === undefined ? /^(\d+) events? dropped/.exec(line)?.[1] : undefined;
    if (record !== undefined) this.onRequest.emit(this.#secretHeaders.hide(record));
    if (lost !== undefined) this.onLost.emit(Number(lost));
  }

  readonly #find = (number: number): Slot | undefined => this.#slots.find((each) => each.number === number);

  readonly #directionOf = (number: number, serverName = ''): Direction => {
    const fits = ({ name }: SiteName): boolean => name === '' || selectsName(name, serverName);
    const slot =
      this.#find(number) ?? this.#slots.find(({ sites = [] }) => sites.some(({ names }) => names.some(fits)));
    return slot?.egress === undefined ? 'ingress' : 'egress';
  };

  readonly #parse = recordParser(this.#directionOf);
}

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
 * The headers that HAProxy can change. Their names are in its configuration, so a new one needs a new process. None is
 * ever removed, and a file passes them on to the next agent, which must arrive at the same configuration.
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
    return [...new Set([...USUAL, ...saved])];
  }

  /**
   * Returns whether the slots need a new name. `expected` are added before a slot has them: otherwise a DNS answer would
   * replace the process, and reset the handshakes in progress.
   */
  add(slots: readonly Slot[], expected: readonly string[] = []): boolean {
    const changed = listHeaderUses(slots).filter(
      ({ mismatch }) => mismatch !== undefined && mismatch !== 'LOG',
    );
    const needed = [...changed.map(({ name }) => name), ...expected.map(fieldKey)].filter(
      (name) => !USUAL.includes(name),
    );
    if (needed.length === 0) return false;
    const { all } = this;
    if (needed.every((name) => all.includes(name))) return false;
    mkdirSync(this.#folder, { recursive: true, mode: 0o700 });
    replaceFile(this.#file, [...new Set([...all, ...needed])].join('\n'));

    return true;
  }
}
