/**
 * Puts L7 rules into force: rules on HTTP or Kafka requests and on TLS server names. The eBPF datapath redirects
 * connections with such rules to a proxy, which enforces them. `Requests` starts and stops the two proxies, one for
 * HTTP and TLS and one for Kafka. It keeps them and the datapath in sync with the policy, and reports their status. An
 * "engine" is the implementation behind a `Proxy`: HAProxy or Envoy for HTTP, and weir's own for Kafka.
 *
 * A connection is subject to two numbered rule sets, the client's and the server's. Each pair of sets gets a slot,
 * which applies the rules of that pair (engine.ts). The "plan" lists the slot of each pair. The datapath looks up a
 * connection's pair in a BPF map, and redirects the connection to that slot.
 *
 * No connection may reach a listener that has the rules of another pair. So an update first deletes the outdated slots
 * from the map, then loads the rules into the proxy, and only then writes the new slots. In between, or if the proxy
 * fails, the datapath drops these connections.
 *
 * For example, a container starts with the label `weir.ingress='web:8080 GET /public/.*'`. slots.ts gives the new pair
 * a free number, such as 1. HAProxy starts if necessary and loads the rule, and then the map leads the pair to the
 * listener on port 10001. The container's start waits for all of this.
 *
 * A DNS answer can cause an update too. To intercept (decrypt) TLS to a name, the proxy needs the name's addresses and
 * a certificate, which `SlotCompleter` adds to the slots. The answer is held until the proxy has loaded them.
 */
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
import { type RequestRedirect } from '../../network/datapath/index.ts';
import { type ProxyLimits, type RequestKind, secretBindings } from '../../policy/index.ts';
import { proxyComparisons } from './comparisons.ts';
import { type Engine, type EngineOptions, type RequestRecord, type Slot, SLOTS } from './engine.ts';
import { hasEstablished } from './established.ts';
import { findDatapathFaults, type PortsIn, type UsedProxy, withoutListeners } from './faults.ts';
import type { Program } from './find-program.ts';
import { openHaproxy } from './haproxy/index.ts';
import { openKafka } from './kafka/engine.ts';
import { readRecords, signal, stopProxyProcess } from '../../base/process/index.ts';
import { Proxy } from './proxy.ts';
import { ExpectedNames } from './interception/expected-names.ts';
import { asLimited } from './interception/limited.ts';
import { SlotCompleter } from './interception/slot-completer.ts';
import type { InterceptionSources } from './interception/sources.ts';
import {
  deleteLeakedSlots,
  deleteOtherSlots,
  labelsAt,
  lacksSlot,
  listSlotKeys,
  readSlots,
  type SlotDatapath,
  writeSlots,
} from './slot-map.ts';
import { type Assigned, type Demand, type Plan, slotKeyText, Slots } from './slots.ts';

const ENGINE_NAMES = ['http', 'kafka'] as const;
type EngineName = (typeof ENGINE_NAMES)[number];
const TITLES: Record<EngineName, string> = { http: 'the HTTP proxy', kafka: 'the Kafka proxy' };
const KINDS: readonly RequestKind[] = ['http', 'tls', 'kafka'];
const ENGINE_OF: Record<RequestKind, EngineName> = { http: 'http', tls: 'http', kafka: 'kafka' };
/** Each engine has a folder of its name. */
const HTTP_ENGINES = ['haproxy', 'envoy'] as const;
/**
 * A proxy keeps running this long after its last rule is gone, because Compose replaces a container by removing it
 * first.
 */
const LINGER_MS = 5_000;
const CHECK_MS = 1_000;
/** Time between checks of slots and listeners. A proxy that starts has this long to listen. */
const REPAIR_MS = 30_000;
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

export interface RequestsOptions extends InterceptionSources {
  datapath: SlotDatapath;
  /** Creates and removes the proxies' network namespace (at `path`), and the device that leads there. */
  redirect: Pick<RequestRedirect, 'path' | 'loading' | 'adopt' | 'open' | 'shut' | 'faults'>;
  /** The engine for HTTP, gRPC and TLS. Default: HAProxy. */
  http?: HttpEngine;
  /** Opens the engine for Kafka. Default: `openKafka`. */
  kafka?: HttpEngine['open'];
  /** Lists the listening ports. By default, it reads them from the kernel. */
  portsIn?: PortsIn;
  /** Returns whether a proxy's process has open connections. By default, it asks the kernel. */
  hasConnections?: (pid: number) => boolean;
  /** The parent folder of the engines' folders. It outlasts the agent, but not a reboot. */
  folder: string;
  /** Whether the records of requests contain the values of headers and queries. */
  recordsValues: boolean;
  threads: number;
  /**
   * Whether the setting `policy-labels` forbids containers to allow themselves traffic with entries ("items") in the
   * label `weir.egress`. The response to a denied request then does not suggest adding one (`asLimited`).
   */
  ignoresItems?: boolean;
  /** Whether a container may resolve an intercepted name. The proxy runs then, so that no answer waits for its start. */
  expectsInterception?: () => boolean;
  /** Returns the names whose certificates the proxy gets before they resolve, the most urgent first. */
  listedNames?: () => string[];
  /** Called after a proxy was replaced because it had ended or hung. */
  onGap?: EngineOptions['onGap'];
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
  readonly #otherEngineFolders: string[];
  /** The time at which each proxy was last updated while in use. */
  readonly #usedAt: Record<EngineName, number> = { http: 0, kafka: 0 };
  readonly #slots = new Slots();
  readonly #completer: SlotCompleter;
  readonly #expectedNames: ExpectedNames;
  readonly #lock = new KeyedLock();
  /** The current plan: the slot of each pair of rule sets, and the kinds of rules that have run out of slots. */
  #plan: Plan = { assigned: [], exhausted: new Set() };
  /**
   * The slot keys that were last planned and loaded, as text. A key has the numbers of both rule sets, and whether each
   * side is in audit mode. A change of audit mode does not set `#isStale`, so `#update` finds it by comparing keys.
   */
  #keysText = '';
  /** The slots of `#plan`, before `SlotCompleter` adds addresses, certificates and secrets to them. */
  #planned: readonly Slot[] = [];
  /**
   * Whether the next update must make a new plan: rules, secrets or certificates have changed, the BPF map has lost a
   * slot, or the last update has failed.
   */
  #isStale = true;
  /**
   * Whether a DNS answer is held until the proxy has that name. The next update then loads the proxy, even if the plan
   * stays the same.
   */
  #lacksNames = false;
  #repairedAt = 0;
  /** The processes that had no listeners at the last `#repair`. One that still has none at the next is killed. */
  #pidsWithoutListeners: number[] = [];
  /** Why the last update has failed, if not because of a proxy. */
  #failure: string | undefined;
  /** When the update in progress has begun. */
  #loadingSince: number | undefined;
  #task: Task | undefined;
  #certificateTask: Task | undefined;

  /**
   * Proxies outlive the agent. If those of an earlier agent still run, this takes over their network namespace. Create
   * it before the datapath's `commit`, which puts the restored rules into force.
   */
  constructor(options: RequestsOptions) {
    this.#options = options;
    this.#completer = new SlotCompleter(options);
    this.#expectedNames = new ExpectedNames(options.authority);
    deleteLeakedSlots(options.datapath);
    const { folder, http = { name: 'haproxy', open: openHaproxy }, kafka = openKafka } = options;
    this.#proxies = {
      http: this.#createProxy(http.name, http.open),
      kafka: this.#createProxy('kafka', kafka),
    };
    this.#otherEngineFolders = HTTP_ENGINES.filter((name) => name !== http.name).map((name) =>
      join(folder, name),
    );
    const [running] = foldersIn(folder).flatMap((each) => readRecords(each));
    if (running !== undefined) options.redirect.adopt(running.pid);
  }

  /** Starts to follow the policy. Call it after the datapath's `commit`. */
  async start(): Promise<void> {
    const { datapath, redirect, supervisor, names, secrets, authority } = this.#options;
    // Stop the engine that is not chosen first, because both listen on the same ports.
    await Promise.all(this.#otherEngineFolders.map((folder) => stopProxyProcess(folder)));
    this.#task = supervisor.start({
      name: 'update the proxies for requests',
      afterMs: CHECK_MS,
      everyMs: CHECK_MS,
      maxRetryMs: 5_000,
      run: () =>
        this.#lock.run('', async () => {
          if (monotonicClock.now() - this.#repairedAt > REPAIR_MS) this.#repair();
          await this.#update();
          await this.#stopIdleProxies();
        }),
    });
    this.#certificateTask = supervisor.start({
      name: 'prepare certificates',
      run: () => this.#prepareCertificate(),
    });
    // DNS answers wait for `redirect.loading`, because connections under the new rules are dropped until it resolves.
    datapath.enforcement.requests.onChanged.add(() => {
      const loading: Promise<void> = this.#reloadAfterChange().then(() => {
        if (redirect.loading === loading) redirect.loading = undefined;
      });
      redirect.loading = loading;
    });
    secrets.onChanged.add(() => this.#reloadAfterChange());
    authority.onChanged.add(() => {
      this.#expectedNames.clear();
      return this.#reloadAfterChange();
    });
    names.onAnswer.add((name) => {
      if (!this.#completer.lacks(name)) return undefined;
      this.#lacksNames = true;
      // A failure is ignored here, as in `settled`.
      return this.#lock.run('', () => this.#update('answer')).catch(() => undefined);
    });
    // A new container on one of Docker's bridges already runs, and loses what it sends until the gate opens. So it does not
    // wait for the proxy. Its DNS answers do, and the datapath drops its connections to the proxy until then.
    datapath.onActivated.add((activation) =>
      activation?.isBehindGate ? Promise.resolve(void this.settled()) : this.settled(),
    );
    await this.settled();
  }

  /**
   * Runs an update, and resolves when it has ended. The proxies then have the current rules. If one has failed, the
   * datapath drops the connections that need it. Never rejects.
   */
  async settled(): Promise<void> {
    // A failure is ignored here, because the background task retries and reports it.
    await this.#lock.run('', () => this.#update()).catch(() => undefined);
    this.#certificateTask?.wake();
  }

  /** Compares the rules that should be in force with what the kernel has. */
  async status(): Promise<api.Component> {
    const checked = this.#lock.run('', async () => {
      this.#checkSlotMap();
      return this.#status();
    });
    return (await Promise.race([checked, sleep(STATUS_MS, undefined, { ref: false })])) ?? this.#status();
  }

  #status(): api.Component {
    const { exhausted } = this.#plan;
    const assigned = ENGINE_NAMES.flatMap((name) => this.#assignedTo(name));
    const details = { slots: assigned.length };
    const proxies = ENGINE_NAMES.map((name) => this.#proxies[name]);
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
      ...this.#completer.problems,
      ...this.#slowUpdateWarnings(),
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
    return proxyComparisons('the proxies', () =>
      ENGINE_NAMES.flatMap((name) => this.#proxies[name].processes),
    );
  }

  #slowUpdateWarnings(): string[] {
    const ms = this.#loadingSince === undefined ? 0 : monotonicClock.now() - this.#loadingSince;
    if (ms < SLOW_MS) return [];
    const time = `${Math.floor(ms / 1000)} s`;
    return [
      `DNS answers and new containers wait: the proxy has been loading rules for ${time}; check the host's load`,
    ];
  }

  /** Returns what the proxies cannot do at present, for `weir policy trace`. */
  limits(): ProxyLimits {
    const engineLimits = this.#options.http?.limits;
    const failures = new Map<EngineName, string | undefined>();
    return {
      ofFilter: (filter) => {
        const name = ENGINE_OF[filter.kind];
        if (!failures.has(name)) failures.set(name, this.#engineFailure(name));
        const failure = failures.get(name);
        return failure === undefined
          ? engineLimits?.ofFilter(filter)
          : `the connection is dropped (Rules on requests need the proxy): ${failure}`;
      },
      ofInterception: () => engineLimits?.ofInterception(),
      ofRequest: (filter, request) => engineLimits?.ofRequest(filter, request),
    };
  }

  /** Resolves when `onRequest` has got every request that the proxies have logged so far. */
  async catchUp(signal: AbortSignal): Promise<void> {
    await Promise.all(ENGINE_NAMES.map((name) => this.#proxies[name].catchUp(signal)));
  }

  /** Leaves the proxies running. */
  async close(): Promise<void> {
    const task = this.#task;
    this.#task = undefined;
    await Promise.all([task?.stop(), this.#certificateTask?.stop()]);
    await this.#lock.run('', () => Promise.all(ENGINE_NAMES.map((name) => this.#proxies[name].close())));
  }

  /**
   * Returns why connections are dropped. If the last update has failed, that explains all else, and the datapath is not
   * checked.
   */
  #faults(): string[] {
    const failures = ENGINE_NAMES.flatMap((name) => this.#proxies[name].failure ?? []);
    if (this.#failure !== undefined) return [this.#failure, ...failures];
    return [...failures, ...findDatapathFaults(this.#options, this.#usedProxies(), this.#options.portsIn)];
  }

  #usedProxies(): UsedProxy[] {
    return ENGINE_NAMES.map((name) => {
      const { failure, folder, problem } = this.#proxies[name];
      const assigned = this.#assignedTo(name);
      const kinds = KINDS.filter((kind) => ENGINE_OF[kind] === name);
      return { name: TITLES[name], folder, problem, kinds, assigned, hasFailed: failure !== undefined };
    });
  }

  /**
   * Returns the slots that a proxy has to serve. One that was stopped after its last rule has none, although the plan can
   * still list slots for the open connections of removed rules.
   */
  #assignedTo(name: EngineName): Assigned[] {
    if (!this.#proxies[name].isOpen && !this.#isNeeded(name)) return [];
    return this.#plan.assigned.filter(({ slot }) => ENGINE_OF[slot.kind] === name);
  }

  /**
   * Kills a proxy that has had no listeners at two calls in a row, so that it is replaced. For example, an HAProxy that
   * gets SIGUSR1 from anyone closes its listeners, but can run on for a day. Its engine starts a new process only when
   * the old one has ended.
   */
  #repair(): void {
    const { redirect, log, portsIn } = this.#options;
    this.#repairedAt = monotonicClock.now();
    this.#checkSlotMap();
    const found = withoutListeners(redirect, this.#usedProxies(), portsIn);
    for (const record of found.filter(({ pid }) => this.#pidsWithoutListeners.includes(pid))) {
      log.warn('ending a proxy that does not listen', { pid: record.pid });
      signal(record, 'SIGKILL');
    }
    this.#pidsWithoutListeners = found.map(({ pid }) => pid);
  }

  /** Makes the next update write the slots again if another program has changed them. */
  #checkSlotMap(): void {
    if (lacksSlot(this.#options.datapath, this.#plan.assigned)) this.#isStale = true;
  }

  /** Returns why an engine does not work. One that no rule has needed yet counts as failed if its program is missing. */
  #engineFailure(name: EngineName): string | undefined {
    const { isOpen, failure } = this.#proxies[name];
    const program = isOpen || name !== 'http' ? undefined : this.#options.http?.find?.();
    return program !== undefined && 'problem' in program ? program.problem : failure;
  }

  /** Updates the proxies after a change of rules, secrets or the CA, which can also change the intercepted names. */
  #reloadAfterChange(): Promise<void> {
    this.#completer.review();
    return this.#reload();
  }

  #reload(): Promise<void> {
    this.#isStale = true;
    return this.settled();
  }

  /**
   * Loads in advance one more certificate for a name that the rules list, so that its DNS answer need not wait. The
   * update wakes this task again for the next name, so other updates can run in between.
   */
  async #prepareCertificate(): Promise<void> {
    const { isOpen, failure } = this.#proxies.http;
    if (!isOpen || failure !== undefined) return;
    if (await this.#expectedNames.advance(this.#options.listedNames?.() ?? [])) await this.#reload();
  }

  #createProxy(name: string, open: HttpEngine['open']): Proxy {
    const { recordsValues, threads, authority, secrets, supervisor, log } = this.#options;
    const secretHeaders = (): string[] =>
      secrets.list().flatMap((secret) => secretBindings(secret).map(({ header }) => header.name));
    const folder = join(this.#options.folder, name);
    return new Proxy(folder, (namespace) => {
      const options: EngineOptions = {
        namespace,
        folder,
        recordsValues,
        threads,
        roots: () => authority.roots(),
        secretHeaders,
        expected: () => this.#expectedNames.certificates,
        identityAt: (address) => labelsAt(this.#options.datapath, address),
        onGap: this.#options.onGap,
        supervisor,
        log,
      };
      const engine = open(options);
      engine.onRequest.add((record) => this.onRequest.emit(this.#completer.report(record)));
      engine.onLost.add((count) => this.onLost.emit(count));
      return engine;
    });
  }

  /**
   * Brings the proxies and the BPF map of slots up to date. It runs every second and after each change, always under
   * `#lock`, and does one of three things:
   * - It makes a new plan and loads it, if `#keysToPlan` returns keys. Example: a container with a new rule has
   *   started.
   * - It loads the same plan again, if only `#lacksNames` is set. Example: a container has resolved an intercepted
   *   name, and the proxy needs that name's addresses and certificate.
   * - Otherwise it does nothing.
   *
   * To load a plan, it completes the slots and gives them to the proxies. `#apply` writes a slot into the map only
   * after its proxy has the rules. After a failure, this sets `#isStale`, so that the next call starts over, and
   * throws. `cause` is 'answer' if a DNS answer has started the update.
   */
  async #update(cause?: 'answer'): Promise<void> {
    if (this.#task === undefined) return;
    const { datapath } = this.#options;
    const next = this.#keysToPlan(cause);
    if (next === undefined && !this.#lacksNames) return;
    // Clear both before the first await, so that a change during this update causes another update.
    this.#isStale = this.#lacksNames = false;
    this.#loadingSince = monotonicClock.now();
    try {
      if (next) this.#planSlots(next.keys);
      const { slots, onLoaded } = await this.#completer.complete(this.#planned);
      const results = await allOf(ENGINE_NAMES.map((name) => this.#apply(name, slots)));
      onLoaded();
      const inForce = results.flat();
      // Delete from the map the slots of a proxy that has failed.
      if (next || inForce.length < this.#planned.length) deleteOtherSlots(datapath, inForce);
      if (next) this.#keysText = next.text;
      this.#failure = undefined;
    } catch (error) {
      this.#failure = describeError(error);
    }
    this.#loadingSince = undefined;
    if (
      this.#failure === undefined &&
      ENGINE_NAMES.every((name) => this.#proxies[name].failure === undefined)
    )
      return;
    this.#isStale = true;
    throw new Error(this.#status().message);
  }

  /**
   * Returns the slot keys if a new plan is needed, else undefined. It is needed if `#isDue` says so, or if the keys
   * differ from `#keysText`. An update for a DNS answer does not list the keys just to compare them, because a change
   * of audit mode gets its own update.
   */
  #keysToPlan(cause: 'answer' | undefined): { keys: Demand['keys']; text: string } | undefined {
    const isDue = this.#isDue();
    if (cause === 'answer' && !isDue) return undefined;
    const keys = listSlotKeys(this.#options.datapath);
    const text = keys.map(slotKeyText).join();
    if (text !== this.#keysText) this.#completer.review();
    return isDue || text !== this.#keysText ? { keys, text } : undefined;
  }

  /**
   * Gives each pair of rule sets a slot, and deletes all other slots from the BPF map. `released` has the sets that
   * have lost their rules, and are kept only for their open connections.
   */
  #planSlots(keys: Demand['keys']): void {
    const { datapath, ignoresItems } = this.#options;
    const { sets, released } = datapath.enforcement.requests;
    this.#plan = this.#slots.plan(readSlots(datapath), { keys, sets, released });
    deleteOtherSlots(datapath, this.#plan.assigned);
    this.#planned = this.#plan.assigned.map(({ slot }) => (ignoresItems === true ? asLimited(slot) : slot));
  }

  /**
   * Returns whether a new plan is needed even if the slot keys are unchanged. There are four reasons:
   * - `#isStale` is set.
   * - It is time for `SlotCompleter` to choose again which names are intercepted.
   * - The HTTP engine asks for a reload (`Engine.isDue`).
   * - The HTTP proxy is needed, but has not been started.
   */
  #isDue(): boolean {
    const { isOpen, isDue } = this.#proxies.http;
    return this.#isStale || this.#completer.isDue || isDue || (!isOpen && this.#isNeeded('http'));
  }

  /**
   * Updates one proxy, and returns its slots that are in force afterwards. It sets up the namespace only for a proxy
   * that is not open yet; after that, the datapath repairs the device itself.
   */
  async #apply(name: EngineName, completed: readonly Slot[]): Promise<Assigned[]> {
    const { datapath, redirect } = this.#options;
    const proxy = this.#proxies[name];
    if (!this.#isNeeded(name) && !proxy.isOpen && proxy.pid === undefined) return [];
    this.#usedAt[name] = monotonicClock.now();
    const slots = completed.filter(({ kind }) => ENGINE_OF[kind] === name);
    const namespace = proxy.isOpen ? redirect.path : undefined;
    if (!(await proxy.apply(namespace ?? (await redirect.open()), slots))) {
      if (!this.#isNeeded(name)) this.#stop(name);
      return [];
    }
    const assigned = this.#assignedTo(name);
    writeSlots(datapath, assigned, (slot) => proxy.listenerOf(slot));
    return assigned;
  }

  #stop(name: EngineName): void {
    if (name === 'http') this.#expectedNames.clear();
    this.#proxies[name].stop((error) =>
      this.#options.log.warn('cannot stop a proxy', { reason: describeError(error) }),
    );
  }

  /** Returns whether a proxy has to run: it has rules in force, or a container may resolve an intercepted name. */
  #isNeeded(name: EngineName): boolean {
    const { sets } = this.#options.datapath.enforcement.requests;
    if ([...sets.values()].some(({ kind }) => ENGINE_OF[kind] === name)) return true;
    return name === 'http' && this.#options.expectsInterception?.() === true;
  }

  /** Returns whether a proxy may still carry connections whose rules were removed. They would end with it. */
  #isDraining(name: EngineName): boolean {
    const pid = this.#assignedTo(name).length > 0 ? this.#proxies[name].pid : undefined;
    return pid !== undefined && (this.#options.hasConnections ?? hasEstablished)(pid);
  }

  /** Stops the proxies that no rule needs, and removes the namespace after the last one. */
  async #stopIdleProxies(): Promise<void> {
    const { datapath, redirect } = this.#options;
    for (const name of ENGINE_NAMES) {
      const isIdle = !this.#isNeeded(name) && monotonicClock.now() - this.#usedAt[name] > LINGER_MS;
      if (isIdle && this.#proxies[name].isOpen && !this.#isDraining(name)) this.#stop(name);
    }
    const isGone = ({ isOpen, pid }: Proxy): boolean => !isOpen && pid === undefined;
    if (redirect.path === undefined || !Object.values(this.#proxies).every(isGone)) return;
    // A released set has lost its rules, and was kept only for its open connections. These have ended with the proxies.
    const { requests } = datapath.enforcement;
    for (const set of Array.from(requests.released)) requests.forget(set);
    await redirect.shut();
  }
}

/**
 * Awaits all tasks. Unlike `Promise.all`, it rejects only when all have settled, so that none overlaps with the next
 * update.
 */
async function allOf<T>(tasks: Promise<T>[]): Promise<T[]> {
  await Promise.allSettled(tasks);
  return Promise.all(tasks);
}

function foldersIn(folder: string): string[] {
  return [...HTTP_ENGINES, 'kafka'].map((name) => join(folder, name));
}

/** Ends all proxies. Call it only while no agent runs. */
export async function stopProxies(folder: string): Promise<void> {
  await Promise.all(foldersIn(folder).map((each) => stopProxyProcess(each)));
}
