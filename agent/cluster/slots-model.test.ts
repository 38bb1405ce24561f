/**
 * Hosts allocate identities and slices through crashes, old disks, partitions, evictions and clock jumps. What those in the
 * cluster may publish never has a number with two label sets, or an address with two hosts.
 */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { silentLog } from '../../base/index.ts';
import { Claims, evict, IdentityBlocks, isEvicted, readmit, Slices } from '../../cluster/index.ts';
import { type Identity, IdentityAllocator } from '../../identity/index.ts';
import type { Entry } from '../../kvstore/index.ts';
import type { Environment } from '../subsystem.ts';
import { confirmClaims } from '../../span/index.ts';
import type { Cluster } from '../../cluster/index.ts';
import { memoryStore } from '../../kvstore/memory-store.test-support.ts';

const GUARDS = [
  'compare-and-swap',
  'confirmation of claims',
  'restart after a lost block',
  'check of the owner before a release',
  'notice of an eviction',
] as const;
type Guard = (typeof GUARDS)[number];
const ACTIONS = [
  'run',
  'stop',
  'crash',
  'saveDisk',
  'restoreDisk',
  'partition',
  'connect',
  'evict',
  'jump',
] as const;
const SUBNET = '10.210.1.0/25';
const DAY_MS = 86_400_000;

class Host {
  /** Identities of the running containers. */
  readonly containers = new Map<string, Identity>();
  readonly #name: string;
  readonly #entries: Map<string, Entry>;
  readonly #without: Guard | undefined;
  #disk = new Map<string, Entry>();
  #saved = new Map<string, Entry>();
  #isAway = false;
  #now = 0;
  #runs = 0;
  #identities!: IdentityAllocator;
  claims!: Claims;

  constructor(name: string, entries: Map<string, Entry>, without?: Guard) {
    this.#name = name;
    this.#entries = entries;
    this.#without = without;
  }

  /** Whether other hosts accept its containers. */
  async publishes(): Promise<boolean> {
    const isConfirmed = this.claims.isConfirmed || this.#without === 'confirmation of claims';
    return isConfirmed && !(await isEvicted(memoryStore(this.#entries), this.#name));
  }

  /** Starts the agent, which assigns identities to the running containers again. */
  async crash(): Promise<void> {
    const [id, local, shared] = [
      this.#name,
      memoryStore(this.#disk),
      memoryStore(this.#entries, () => this.#isAway),
    ];
    if (this.#without === 'compare-and-swap')
      shared.create = async (key, value) => (await shared.put(key, value)) > 0;
    if (this.#without === 'check of the owner before a release')
      shared.get = async (key) => ({ key, value: { id }, revision: 1 });
    this.claims = new Claims({ local, shared, id, name: id, log: silentLog });
    await this.claims.load();
    this.#identities = new IdentityAllocator({
      store: local,
      numbers: new IdentityBlocks(this.claims),
      clock: { now: () => this.#now },
    });
    await this.#identities.load();
    const names = [...this.containers.keys()];
    this.containers.clear();
    for (const name of names) await this.#identify(name);
  }

  async run(): Promise<void> {
    await this.#identify(`${this.#name}${this.#runs++}`);
    await new Slices(this.claims).extend(SUBNET);
  }

  async stop(): Promise<void> {
    for (const name of this.containers.keys()) await this.#identities.release(name);
    this.containers.clear();
    await this.claims.release(SUBNET);
  }

  async saveDisk(): Promise<void> {
    this.#saved = new Map(this.#disk);
  }

  restoreDisk(): Promise<void> {
    this.#disk = new Map(this.#saved);
    return this.crash();
  }

  async partition(): Promise<void> {
    this.#isAway = true;
  }

  async connect(): Promise<void> {
    this.#isAway = false;
    if (await this.publishes()) return;
    let restarts = 0;
    const environment = { restart: () => void restarts++ } as Partial<Environment> as Environment;
    await confirmClaims(environment, {
      claims: this.claims,
      blocks: new IdentityBlocks(this.claims),
    } as Cluster);
    await readmit(memoryStore(this.#entries), this.#name);
    if (restarts > 0 && this.#without !== 'restart after a lost block') await this.crash();
  }

  async evict(): Promise<void> {
    await evict(memoryStore(this.#entries), this.#name);
    if (this.#without === 'notice of an eviction') await readmit(memoryStore(this.#entries), this.#name);
  }

  async jump(): Promise<void> {
    this.#now += this.#runs % 2 === 0 ? DAY_MS : -DAY_MS;
    await this.#identities.collect();
  }

  async #identify(name: string): Promise<void> {
    this.containers.set(name, await this.#identities.acquire([`container:name=${name}`], name));
  }
}

/** Every container has other labels, so all numbers and slices must differ. */
async function isUnique(hosts: readonly Host[]): Promise<boolean> {
  const used: unknown[] = [];
  for (const host of hosts)
    if (await host.publishes())
      used.push(...host.claims.of(SUBNET), ...[...host.containers.values()].map(({ id }) => id));
  return new Set(used).size === used.length;
}

/** In each step, three hosts act at the same time. */
function uniqueness(without?: Guard) {
  const action = fc.constantFrom(...ACTIONS, 'run', 'connect');
  return fc.asyncProperty(
    fc.array(fc.tuple(action, action, action), { maxLength: 60, size: 'max' }),
    async (steps) => {
      const entries = new Map<string, Entry>();
      const hosts = ['a', 'b', 'c'].map((name) => new Host(name, entries, without));
      for (const host of hosts) await host.crash();
      const ignoreOutage = (error: Error): void => assert.equal(error.message, 'not reachable');
      for (const step of steps) {
        await Promise.all(step.map((what, at) => hosts[at]![what]().catch(ignoreOutage)));
        if (!(await isUnique(hosts))) return false;
      }
      return true;
    },
  );
}

test('no number has two label sets, and no address two hosts', () =>
  fc.assert(uniqueness(), { numRuns: process.env['WEIR_LONG'] === undefined ? 200 : 10_000 }));

for (const guard of GUARDS)
  test(`the model finds a duplicate without the ${guard}`, async () => {
    const run = fc.assert(uniqueness(guard), {
      numRuns: 10_000,
      endOnFailure: true,
      includeErrorInReport: true,
    });
    await assert.rejects(run, /returning false/);
  });
