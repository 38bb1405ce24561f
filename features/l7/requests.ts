/** Keeps the proxies and the datapath's slots in line with the rules on requests that are in force. */
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import {
  type api,
  type Comparison,
  describeError,
  KeyedLock,
  Listeners,
  type Log,
  monotonicClock,
  type Supervisor,
  type Task,
} from '../../base/core/index.ts';
import { type ProxyLimits, type RequestKind, secretBindings } from '../../policy/index.ts';
import { proxyComparisons } from './comparisons.ts';
import { type Engine, type EngineOptions, type RequestRecord, type Slot, SLOTS } from './engine.ts';
import { findDatapathFaults, type PortsIn, type UsedProxy, withoutListeners } from './faults.ts';
import type { Program } from './find-program.ts';
import { openHaproxy } from './haproxy/index.ts';
import { openKafka } from './kafka/engine.ts';
import { readRecords, signal } from './process-record.ts';
import { stopProxyProcess } from './process.ts';
import { Proxy } from './proxy.ts';
import { asLimited } from './sites/limited.ts';
import { Sites } from './sites/sites.ts';
import type { SiteSources } from './sites/sources.ts';
import { deleteLeakedSlots, keepSlots, lacksSlot, listSlotKeys, readSlots, writeSlots } from './slot-map.ts';
import type { SlotDatapath } from './slot-map.ts';
import { type Assigned, type Plan, slotKeyText, Slots } from './slots.ts';

const NAMES = ['http', 'kafka'] as const;
type EngineName = (typeof NAMES)[number];
const TITLES: Record<EngineName, string> = { http: 'the HTTP proxy', kafka: 'the Kafka proxy' };
const ENGINE_OF: Record<RequestKind, EngineName> = { http: 'http', tls: 'http', kafka: 'kafka' };
/** Each engine has a folder of its name. */
const HTTP_ENGINES = ['haproxy', 'envoy'] as const;
/** A proxy outlasts its last rule this long, because Compose replaces a container by removing it first. */
const LINGER_MS = 5_000;
const CHECK_MS = 1_000;
/** Time between checks of slots and listeners. A proxy that starts has this long to listen. */
const REVIEW_MS = 30_000;
/** The status waits this long for an update in progress. */
const STATUS_MS = 1_000;
/** DNS answers wait for an update, and most resolvers repeat or give up a query after this time. */
const SLOW_MS = 5_000;

export interface HttpEngine {
  name: (typeof HTTP_ENGINES)[number];
  open: (options: EngineOptions) => Engine;
  find?(): Program;
  /** What the engine cannot enforce, for traces. Default: it enforces every rule. */
  limits?: ProxyLimits;
}

export interface RequestsOptions extends SiteSources {
  datapath: SlotDatapath;
  /** The engine for HTTP, gRPC and TLS. Default: HAProxy. */
  http?: HttpEngine;
  /** Default: `openKafka`. */
  kafka?: HttpEngine['open'];
  /** Default: asks the kernel. */
  portsIn?: PortsIn;
  /** It outlasts the agent, but not a reboot. */
  folder: string;
  /** Whether records contain the values of headers and queries. */
  recordsValues: boolean;
  threads: number;
  /** Whether `weir.egress` cannot allow anything, because of the setting `policy-labels`. */
  ignoresItems?: boolean;
  /** Whether a container may resolve an intercepted name. The proxy runs then, so that no answer waits for its start. */
  expectsSites?: () => boolean;
  supervisor: Supervisor;
  log: Log;
}

export class Requests {
  readonly onRequest = new Listeners<[record: RequestRecord]>();
  /** Called with the number of records that were lost. */
  readonly onLost = new Listeners<[count: number]>();
  readonly #options: RequestsOptions;
  readonly #proxies: Record<EngineName, Proxy>;
  /** The folders of the HTTP engines that are not chosen. */
  readonly #others: string[];
  /** When each proxy had a rule last. */
  readonly #usedAt: Record<EngineName, number> = { http: 0, kafka: 0 };
  readonly #slots = new Slots();
  readonly #sites: Sites;
  readonly #lock = new KeyedLock();
  #plan: Plan = { assigned: [], exhausted: new Set() };
  /** The audit modes that the slots were made for. */
  #keys = '';
  #isStale = true;
  #reviewedAt = 0;
  /** IDs of the proxies that had no listeners then. */
  #unreachable: number[] = [];
  /** Why the last update has failed, if not because of a proxy. */
  #failure: string | undefined;
  /** When the update in progress has begun. */
  #loadingSince: number | undefined;
  #task: Task | undefined;

  /** Takes over the namespace of proxies that run. Create it before the datapath's `commit`. */
  constructor(options: RequestsOptions) {
    this.#options = options;
    this.#sites = new Sites(options);
    deleteLeakedSlots(options.datapath);
    const { folder, http = { name: 'haproxy', open: openHaproxy }, kafka = openKafka } = options;
    this.#proxies = { http: this.#proxy(http.name, http.open), kafka: this.#proxy('kafka', kafka) };
    this.#others = HTTP_ENGINES.filter((name) => name !== http.name).map((name) => join(folder, name));
    const [running] = foldersIn(folder).flatMap((each) => readRecords(each));
    if (running !== undefined) options.datapath.redirect.adopt(running.pid);
  }

  /** Starts to follow the policy. Call it after the datapath's `commit`. */
  async start(): Promise<void> {
    const { datapath, supervisor, names, secrets, authority } = this.#options;
    // they listen on the same ports
    await Promise.all(this.#others.map((folder) => stopProxyProcess(folder)));
    this.#task = supervisor.start({
      name: 'update the proxies for requests',
      afterMs: CHECK_MS,
      everyMs: CHECK_MS,
      maxRetryMs: 5_000,
      run: () =>
        this.#lock.run('', async () => {
          if (monotonicClock.now() - this.#reviewedAt > REVIEW_MS) this.#repair();
          await this.#update();
          await this.#retire();
        }),
    });
    datapath.enforcement.requests.onChanged.add(() => {
      const loading: Promise<void> = this.#review().then(() => {
        if (datapath.redirect.loading === loading) datapath.redirect.loading = undefined;
      });
      datapath.redirect.loading = loading;
    });
    secrets.onChanged.add(() => this.#review());
    authority.onChanged.add(() => this.#review());
    names.onAnswer.add((name) => (this.#sites.lacks(name) ? this.#reload() : undefined));
    datapath.onActivated.add(() => this.settled());
    await this.settled();
  }

  /** Resolves when the proxies have the rules in force, or their connections are dropped. Never rejects. */
  settled(): Promise<void> {
    // the background task tries again, and reports the error
    return this.#lock.run('', () => this.#update()).catch(() => undefined);
  }

  /** Compares the rules that should be in force with what the kernel has. */
  async status(): Promise<api.Component> {
    const checked = this.#lock.run('', async () => {
      this.#reviewSlots();
      return this.#status();
    });
    return (await Promise.race([checked, sleep(STATUS_MS, undefined, { ref: false })])) ?? this.#status();
  }

  #status(): api.Component {
    const { assigned, exhausted } = this.#plan;
    const details = { slots: assigned.length };
    const proxies = NAMES.map((name) => this.#proxies[name]);
    const failures = [
      ...this.#faults(),
      ...[...exhausted].map(
        (kind) => `more than ${SLOTS[kind].count} different combinations of ${kind} rules are in force`,
      ),
    ];
    if (failures.length > 0)
      return { state: 'failure', message: `connections are dropped: ${failures.join('; ')}`, details };
    const problems = [
      ...proxies.flatMap(({ problem }) => problem ?? []),
      ...this.#sites.problems,
      ...this.#delays(),
    ];
    if (problems.length > 0) return { state: 'warning', message: problems.join('; '), details };
    const kinds = [...new Set(assigned.map(({ slot }) => slot.kind))].toSorted().join(', ');
    return {
      state: 'ok',
      message: kinds === '' ? 'no rules on requests apply' : `rules for ${kinds}`,
      details,
    };
  }

  comparisons(): Comparison[] {
    return proxyComparisons('the proxies', () => NAMES.flatMap((name) => this.#proxies[name].process ?? []));
  }

  #delays(): string[] {
    const ms = this.#loadingSince === undefined ? 0 : monotonicClock.now() - this.#loadingSince;
    if (ms < SLOW_MS) return [];
    const time = `${Math.floor(ms / 1000)} s`;
    return [
      `DNS answers and new containers wait: the proxy has been loading rules for ${time}; check the host's load`,
    ];
  }

  /** Returns what the proxies cannot do at present. */
  limits(): ProxyLimits {
    const own = this.#options.http?.limits;
    const failures = new Map<EngineName, string | undefined>();
    return {
      ofFilter: (filter) => {
        const name = ENGINE_OF[filter.kind];
        if (!failures.has(name)) failures.set(name, this.#engineFailure(name));
        const failure = failures.get(name);
        return failure === undefined
          ? own?.ofFilter(filter)
          : `the connection is dropped (Rules on requests need the proxy): ${failure}`;
      },
      ofOpening: () => own?.ofOpening(),
      ofRequest: (filter, request) => own?.ofRequest(filter, request),
    };
  }

  /** Leaves the proxies running. */
  async close(): Promise<void> {
    const task = this.#task;
    this.#task = undefined;
    await task?.stop();
    await this.#lock.run('', () => Promise.all(NAMES.map((name) => this.#proxies[name].close())));
  }

  /** The errors of the last update are the cause of whatever else is wrong. */
  #faults(): string[] {
    const failures = NAMES.flatMap((name) => this.#proxies[name].failure ?? []);
    if (this.#failure !== undefined) return [this.#failure, ...failures];
    return [
      ...failures,
      ...findDatapathFaults(this.#options.datapath, this.#loaded(), this.#options.portsIn),
    ];
  }

  /** Returns the proxies that have accepted their rules. */
  #loaded(): UsedProxy[] {
    return NAMES.flatMap((name) => {
      const { failure, folder, problem } = this.#proxies[name];
      return failure === undefined
        ? { name: TITLES[name], folder, problem, assigned: this.#assignedTo(name) }
        : [];
    });
  }

  #assignedTo(name: EngineName): Assigned[] {
    return this.#plan.assigned.filter(({ slot }) => ENGINE_OF[slot.kind] === name);
  }

  /** HAProxy closes its listeners at SIGUSR1, and then runs for a day. Its engine replaces it only when it has ended. */
  #repair(): void {
    const { datapath, log, portsIn } = this.#options;
    this.#reviewedAt = monotonicClock.now();
    this.#reviewSlots();
    const found = withoutListeners(datapath, this.#loaded(), portsIn);
    for (const record of found.filter(({ pid }) => this.#unreachable.includes(pid))) {
      log.warn('ending a proxy that does not listen', { pid: record.pid });
      signal(record, 'SIGKILL');
    }
    this.#unreachable = found.map(({ pid }) => pid);
  }

  /** Makes the next update write the slots again if another program has changed them. */
  #reviewSlots(): void {
    if (lacksSlot(this.#options.datapath, this.#plan.assigned)) this.#isStale = true;
  }

  /** A proxy that no rule needs so far would fail without its program. */
  #engineFailure(name: EngineName): string | undefined {
    const { isOpen, failure } = this.#proxies[name];
    const program = isOpen || name !== 'http' ? undefined : this.#options.http?.find?.();
    return program !== undefined && 'problem' in program ? program.problem : failure;
  }

  #review(): Promise<void> {
    this.#sites.review();
    return this.#reload();
  }

  #reload(): Promise<void> {
    this.#isStale = true;
    return this.settled();
  }

  #proxy(name: string, open: HttpEngine['open']): Proxy {
    const { recordsValues, threads, authority, secrets, supervisor, log } = this.#options;
    const secretHeaders = (): string[] =>
      secrets.list().flatMap((secret) => secretBindings(secret).map(({ header }) => header.name));
    const roots = (): string => authority.roots();
    const folder = join(this.#options.folder, name);
    return new Proxy(folder, (namespace) => {
      const options: EngineOptions = {
        namespace,
        folder,
        recordsValues,
        threads,
        roots,
        secretHeaders,
        identityAt: (address) => labelsAt(this.#options.datapath, address),
        supervisor,
        log,
      };
      const engine = open(options);
      engine.onRequest.add((record) => this.onRequest.emit(this.#sites.report(record)));
      engine.onLost.add((count) => this.onLost.emit(count));
      return engine;
    });
  }

  /** A slot is in the datapath only while its proxy has its rules. */
  async #update(): Promise<void> {
    if (this.#task === undefined) return;
    const { datapath } = this.#options;
    const keys = listSlotKeys(datapath);
    const text = keys.map(slotKeyText).join();
    if (!this.#isDue() && text === this.#keys) return;
    if (text !== this.#keys) this.#sites.review();
    this.#isStale = false;
    this.#loadingSince = monotonicClock.now();
    try {
      const { sets, released } = datapath.enforcement.requests;
      this.#plan = this.#slots.plan(readSlots(datapath), { keys, sets, released });
      keepSlots(datapath, this.#plan.assigned);
      const planned = this.#plan.assigned.map(({ slot }) => slot);
      const { slots, onLoaded } = await this.#sites.complete(
        this.#options.ignoresItems === true ? planned.map(asLimited) : planned,
      );
      const results = await allOf(NAMES.map((name) => this.#apply(name, slots)));
      onLoaded();
      keepSlots(datapath, results.flat());
      this.#keys = text;
      this.#failure = undefined;
    } catch (error) {
      this.#failure = describeError(error);
    }
    this.#loadingSince = undefined;
    if (this.#failure === undefined && NAMES.every((name) => this.#proxies[name].failure === undefined))
      return;
    this.#isStale = true;
    throw new Error(this.#status().message);
  }

  #isDue(): boolean {
    const { isOpen, isDue } = this.#proxies.http;
    return this.#isStale || this.#sites.isDue || isDue || (!isOpen && this.#isNeeded('http'));
  }

  /** Returns the slots of a proxy that are in force afterwards. The datapath repairs the device of one that is open. */
  async #apply(name: EngineName, completed: readonly Slot[]): Promise<Assigned[]> {
    const { datapath } = this.#options;
    const proxy = this.#proxies[name];
    if (!this.#isNeeded(name) && !proxy.isOpen && proxy.pid === undefined) return [];
    this.#usedAt[name] = monotonicClock.now();
    const slots = completed.filter(({ kind }) => ENGINE_OF[kind] === name);
    const known = proxy.isOpen ? datapath.redirect.path : undefined;
    if (!(await proxy.apply(known ?? (await datapath.redirect.open()), slots))) {
      if (!this.#isNeeded(name)) this.#stop(name);
      return [];
    }
    const own = this.#assignedTo(name);
    writeSlots(datapath, own, (slot) => proxy.listenerOf(slot));
    return own;
  }

  #stop(name: EngineName): void {
    this.#proxies[name].stop((error) =>
      this.#options.log.warn('cannot stop a proxy', { reason: describeError(error) }),
    );
  }

  #isNeeded(name: EngineName): boolean {
    const { sets } = this.#options.datapath.enforcement.requests;
    if ([...sets.values()].some(({ kind }) => ENGINE_OF[kind] === name)) return true;
    return name === 'http' && this.#options.expectsSites?.() === true;
  }

  /** Stops the proxies that no rule needs, and removes the namespace after the last one. */
  async #retire(): Promise<void> {
    const { datapath } = this.#options;
    for (const name of NAMES) {
      const isIdle = !this.#isNeeded(name) && monotonicClock.now() - this.#usedAt[name] > LINGER_MS;
      if (isIdle && this.#proxies[name].isOpen) this.#stop(name);
    }
    const isGone = ({ isOpen, pid }: Proxy): boolean => !isOpen && pid === undefined;
    if (datapath.redirect.path === undefined || !Object.values(this.#proxies).every(isGone)) return;
    const { requests } = datapath.enforcement;
    for (const set of Array.from(requests.released)) requests.forget(set);
    await datapath.redirect.shut();
  }
}

/** Unlike `Promise.all`, it waits for all before it rejects, so that none overlaps with the next update. */
async function allOf<T>(tasks: Promise<T>[]): Promise<T[]> {
  await Promise.allSettled(tasks);
  return Promise.all(tasks);
}

/** Unlike its number, the labels of an identity never pass to another one. */
function labelsAt({ endpoints }: SlotDatapath, address: string): string | undefined {
  const owner = endpoints.list().find(({ addresses }) => addresses.includes(address))?.owner;
  return owner && JSON.stringify(owner.labels);
}

function foldersIn(folder: string): string[] {
  return [...HTTP_ENGINES, 'kafka'].map((name) => join(folder, name));
}

/** Ends the proxies of an agent that does not run. */
export async function stopProxies(folder: string): Promise<void> {
  await Promise.all(foldersIn(folder).map((each) => stopProxyProcess(each)));
}
