/** `Requests` with a datapath in memory, and with engines that only keep their slots. */
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { Listeners } from '../../base/core/index.ts';
import { fakeMaps } from '../../network/datapath/fake-maps.test-support.ts';
import type { Endpoint, Owner, SetPair } from '../../network/datapath/index.ts';
import type { RequestFilter, TlsFilter } from '../../policy/index.ts';
import type { Secret } from '../secrets/index.ts';
import { type Engine, type EngineOptions, FIRST_PORT, type RequestRecord, type Slot } from './engine.ts';
import {
  type IdleProcess,
  idleProcess,
  ManualSupervisor,
  recordingLog,
  stoppedClock,
} from '../../base/process/process.test-support.ts';
import { type HttpEngine, Requests, type RequestsOptions } from './requests.ts';
import { sourcesOf } from './interception/slot-completer.test-support.ts';
import type { SlotDatapath } from './slot-map.ts';

export const HTTP: RequestFilter = { kind: 'http', layers: [[{ rule: 1, match: { method: 'GET' } }]] };
export const TLS: TlsFilter = { kind: 'tls', layers: [[{ rule: 2, match: 'a.example' }]] };
export const KAFKA: RequestFilter = { kind: 'kafka', layers: [[{ rule: 3, match: { topic: 'a' } }]] };

export function ownerOf(identity: number, more: Partial<Owner> = {}): Owner {
  const labels = [`id=${identity}`];
  return {
    containerId: '',
    containerName: '',
    identity,
    labels,
    network: 1,
    groups: [],
    noWorld: false,
    ...more,
  };
}

type Redirect = RequestsOptions['redirect'];

/** Each set is that of the egress of the identity with its number. */
export class MemoryDatapath implements SlotDatapath {
  audit = false;
  readonly onActivated = new Listeners<[{ isBehindGate: boolean }?], Promise<void>>();
  readonly #maps = fakeMaps();
  readonly object = this.#maps;
  readonly containers: Pick<Endpoint, 'owner' | 'addresses'>[] = [];
  readonly endpoints = { list: () => this.containers };
  readonly sets = new Map<number, RequestFilter>();
  readonly released = new Set<number>();
  readonly enforcement = {
    requests: {
      onChanged: new Listeners(),
      sets: this.sets,
      released: this.released,
      pairs: (): SetPair[] => [...this.sets.keys()].map((egress) => ({ egress, ingress: 0 })),
      egressSet: () => 0,
      setsOf: (identity: number) => (this.sets.has(identity) ? [identity] : []),
      forget: (set: number) => void this.released.delete(set),
    },
  };
  readonly redirect: { -readonly [Key in keyof Redirect]: Redirect[Key] } = {
    path: undefined,
    loading: undefined,
    adopt: (pid) => void (this.redirect.path = `namespace of ${pid}`),
    open: async () => (this.redirect.path ??= 'new namespace'),
    shut: async () => (this.redirect.path = undefined),
    faults: () => [],
  };

  /** The listener of each set. */
  get listeners(): Record<number, number> {
    return Object.fromEntries(
      Array.from(this.object.maps.slot.entries(), ([key, value]) => [key.egress, value]),
    );
  }

  /** Replaces the sets, and resolves when their connections are no longer held back. */
  async enforce(sets: Record<number, RequestFilter>): Promise<void> {
    this.sets.clear();
    for (const [set, filter] of Object.entries(sets)) this.sets.set(Number(set), filter);
    this.enforcement.requests.onChanged.emit();
    await this.redirect.loading;
  }
}

export class MemoryEngine implements Engine {
  readonly onRequest = new Listeners<[record: RequestRecord]>();
  readonly onLost = new Listeners<[count: number]>();
  readonly process = undefined;
  problem: string | undefined;
  isDue = false;
  /** Undefined until it is opened. */
  options: EngineOptions | undefined;
  state: 'unused' | 'serving' | 'stopped' | 'closed' = 'unused';
  slots: readonly Slot[] = [];
  applies = 0;
  child: IdleProcess | undefined;
  /** Runs at the start of each `apply`, which it can delay or fail. */
  before: () => unknown = () => undefined;
  readonly #context: TestContext;

  constructor(context: TestContext) {
    this.#context = context;
  }

  readonly open = (options: EngineOptions): Engine => Object.assign(this, { options });

  async apply(slots: readonly Slot[]): Promise<void> {
    await this.before();
    this.child ??= idleProcess(this.#context, this.options!.folder);
    Object.assign(this, { slots, state: 'serving', isDue: false, applies: this.applies + 1 });
  }

  listenerOf(slot: number): number {
    return slot;
  }

  async catchUp(): Promise<void> {}

  async stop(): Promise<void> {
    const { child } = this;
    [this.state, this.child] = ['stopped', undefined];
    child?.kill();
    await child?.ended;
  }

  async close(): Promise<void> {
    this.state = 'closed';
  }
}

export class RequestsRig {
  readonly datapath = new MemoryDatapath();
  readonly supervisor = new ManualSupervisor();
  readonly log = recordingLog();
  readonly resolved: Record<string, string[]> = {};
  readonly secrets: Secret[] = [];
  readonly sources = sourcesOf(this.resolved, this.secrets);
  readonly http: MemoryEngine;
  readonly kafka: MemoryEngine;
  readonly folder: string;
  readonly advance: (ms: number) => void;
  /** The slots whose listener is closed. */
  readonly closed = new Set<number>();
  readonly #context: TestContext;

  constructor(context: TestContext) {
    this.#context = context;
    [this.http, this.kafka] = [new MemoryEngine(context), new MemoryEngine(context)];
    this.folder = temporaryFolder();
    this.advance = stoppedClock(context);
  }

  /** Starts a process as an earlier agent would have for an engine. */
  leftover(engine: string): IdleProcess {
    return idleProcess(this.#context, join(this.folder, engine));
  }

  async start(options: Partial<RequestsOptions> = {}, http: Partial<HttpEngine> = {}): Promise<Requests> {
    const { datapath, supervisor, log, folder } = this;
    const requests = new Requests({
      ...this.sources,
      ...{ datapath, redirect: datapath.redirect, supervisor, log, folder, recordsValues: false, threads: 1 },
      http: { name: 'haproxy', open: this.http.open, ...http },
      kafka: this.kafka.open,
      hasConnections: () => false,
      portsIn: () => {
        const numbers = [...this.http.slots, ...this.kafka.slots].map(({ number }) => number);
        return new Set(numbers.filter((each) => !this.closed.has(each)).map((each) => FIRST_PORT + each));
      },
      ...options,
    });
    await requests.start();
    return requests;
  }

  /** Lets time pass, and runs the background task. */
  async after(ms: number): Promise<void> {
    this.advance(ms);
    await this.supervisor.tick();
  }
}

/** Delays the next `apply` of an engine. Resolves, when that has begun, to a function that lets it continue. */
export function pauseOf(engine: MemoryEngine): Promise<() => void> {
  return new Promise((begin) => {
    engine.before = () => {
      engine.before = () => undefined;
      return new Promise<void>((resume) => begin(resume));
    };
  });
}
