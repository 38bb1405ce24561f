/** A host with a policy, whose clocks the test sets. */
import { HostError, type Log, silentLog } from '../../base/core/index.ts';
import type { Store } from '../../base/kvstore/index.ts';
import { memoryStore } from '../../base/kvstore/memory-store.test-support.ts';
import { parsePolicy, type Rule } from '../../policy/index.ts';
import type { Moment } from './pending.ts';
import { type ChangeOptions, PolicyRepository } from './repository.ts';
import { Rollback } from './rollback.ts';

/** Returns a policy file with one rule for each name, which is also its label `name`. */
export function fileOf(...names: string[]): { name: string; text: string } {
  const rules = names.map((name) => ({ labels: [`name=${name}`], endpointSelector: {}, ingress: [{}] }));
  return { name: 'rules.json', text: JSON.stringify(rules) };
}

export function rulesOf(...names: string[]): Rule[] {
  return parsePolicy(fileOf(...names).text, 'rules.json');
}

export function namesOf(rules: readonly Rule[]): string {
  return rules.map(({ labels }) => labels?.[0]?.replace(/.*=/, '')).join(' ');
}

export class Host {
  now: Moment = { boot: 'first', sinceBoot: 5_000, wall: 1_000_000 };
  /** Names of the rules in force. A rule "cut" cuts the host off from the shared store. */
  names = '';
  /** The same for each policy that the datapath has got. */
  readonly applied: string[] = [];
  /** Whether the datapath refuses all policies. */
  isFull = false;
  /** Whether the shared store does not answer, whatever the rules are. */
  isUnplugged = false;
  /** The messages about pending changes. */
  readonly logged: string[] = [];
  policy!: PolicyRepository;
  rollback!: Rollback;
  readonly local: Store;
  readonly #shared: Store | undefined;
  #watch: { close(): void } | undefined;

  constructor(local: Store, shared?: Store) {
    this.local = local;
    this.#shared = shared;
  }

  static async start(shared?: Store, local = memoryStore()): Promise<Host> {
    const host = new Host(local, shared);
    await host.restart();
    return host;
  }

  async restart(): Promise<void> {
    this.#watch?.close();
    const check = (): void => {
      if (this.isFull) throw new Error('too large');
    };
    const apply = (rules: Rule[]): void => {
      check();
      this.applied.push((this.names = namesOf(rules)));
    };
    this.policy = new PolicyRepository({
      records: this.local,
      now: () => this.now,
      target: { check, apply },
    });
    const note = (message: string): void => void this.logged.push(message);
    const log: Log = { ...silentLog, info: note, warn: note };
    this.rollback = new Rollback({ policy: this.policy, log });
    await this.policy.load();
    if (this.#shared !== undefined) this.#watch = this.policy.share(this.#through(this.#shared));
  }

  #through(shared: Store): Store {
    return new Proxy(shared, {
      get: (store, method: Exclude<keyof Store, 'isConnected' | 'roundTripMs'>) => {
        const isCutOff = this.isUnplugged || this.names.includes('cut');
        if (method === 'watch' || !isCutOff) return store[method].bind(store);
        return () => Promise.reject(new HostError('STORE_UNREACHABLE', 'no answer'));
      },
    });
  }

  add(name: string, rollbackSeconds?: number, options: ChangeOptions = {}): Promise<unknown> {
    return this.policy.import([fileOf(name)], {
      replaceAll: false,
      ...options,
      ...(rollbackSeconds && { rollbackSeconds }),
    });
  }

  /** Lets time pass without running the background task. */
  advance(seconds: number): void {
    const { boot, sinceBoot, wall } = this.now;
    this.now = { boot, sinceBoot: sinceBoot + seconds * 1000, wall: wall + seconds * 1000 };
  }

  /** Lets time pass, and runs the background task. */
  pass(seconds: number): Promise<number | undefined> {
    this.advance(seconds);
    return this.rollback.expire();
  }
}
