/**
 * Hosts allocate identities and slices through crashes, old disks, partitions, evictions, a lost store and clock jumps.
 * What those in the cluster may publish never has a number with two label sets, or an address with two hosts.
 */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { silentLog } from '../../../base/core/index.ts';
import { longTest, sized } from '../../../base/core/long.test-support.ts';
import * as fc from '../../../base/core/random.test-support.ts';
import type { Environment } from '../../../base/feature/index.ts';
import { type Identity, IdentityAllocator } from '../../../base/identity/index.ts';
import type { Entry } from '../../../base/kvstore/index.ts';
import { memoryStore } from '../../../base/kvstore/memory-store.test-support.ts';
import {
  Claims,
  type Cluster,
  evict,
  IdentityBlocks,
  isEvicted,
  readmit,
  Slices,
} from '../../../cluster/index.ts';
import { confirmClaims } from '../definitions/claims.ts';

const GUARDS = [
  'compare-and-swap',
  'confirmation of claims',
  'restart after a lost block',
  'check of the owner before a release',
  'notice of an eviction',
  'comparison of the labels of a common number',
  'restart after a lost common number',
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
  'leave',
] as const;
type Action = (typeof ACTIONS)[number];
/** So few that label sets often have the same hash. */
const COMMON = { first: 0x80_0000, last: 0x80_0002 };
const LABEL_SETS = 5;
/** This host has a version without common numbers. */
const FORMER = 'c';
const SUBNET = '10.210.1.0/25';
const RUNS = sized(40, 10_000);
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
  #blocks!: IdentityBlocks;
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
    if (this.#without === 'comparison of the labels of a common number') {
      const { list } = shared;
      shared.list = async (prefix) => (prefix.startsWith('claims/identity ') ? [] : list(prefix));
    }
    this.claims = new Claims({ local, shared, id, name: id, log: silentLog });
    await this.claims.load();
    const blocks = (this.#blocks = new IdentityBlocks(this.claims, COMMON));
    this.#identities = new IdentityAllocator({
      store: local,
      numbers: id === FORMER ? { list: () => blocks.list(), extend: () => blocks.extend() } : blocks,
      clock: { now: () => this.#now },
    });
    await this.#identities.load();
    const names = [...this.containers.keys()];
    this.containers.clear();
    for (const name of names) await this.#identify(name);
    this.#identities.endRestore();
  }

  async run(): Promise<void> {
    await this.#identify(String(this.#name.charCodeAt(0) + this.#runs++));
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
    await this.#blocks.common.review();
    if (await this.publishes()) return;
    let restarts = 0;
    const environment = { restart: () => void restarts++ } as Partial<Environment> as Environment;
    await confirmClaims(environment, {
      claims: this.claims,
      blocks: new IdentityBlocks(this.claims),
    } as Cluster);
    await readmit(memoryStore(this.#entries), this.#name);
    const lost = this.claims.lostShares > 0 ? 'common number' : 'block';
    if (restarts > 0 && this.#without !== `restart after a lost ${lost}`) await this.crash();
  }

  /** Leaves the cluster and joins it again, with running containers. */
  async leave(): Promise<void> {
    await this.claims.releaseAll().catch(() => {});
    for (const key of this.#disk.keys()) if (key.startsWith('cluster/')) this.#disk.delete(key);
    await this.crash();
  }

  async evict(): Promise<void> {
    await evict(memoryStore(this.#entries), this.#name);
    if (this.#without === 'notice of an eviction') await readmit(memoryStore(this.#entries), this.#name);
  }

  async jump(): Promise<void> {
    this.#now += this.#runs % 2 === 0 ? DAY_MS : -DAY_MS;
    await this.#identities.collect();
    await this.#blocks.common.release((id) => this.#identities.isUnused(id));
  }

  async #identify(name: string): Promise<void> {
    const labels = [`container:app=${Number(name) % LABEL_SETS}`];
    this.containers.set(name, await this.#identities.acquire(labels, name));
  }
}

/** Checks the hosts that may publish containers, or `all`. */
async function isUnique(hosts: readonly Host[], all: boolean): Promise<boolean> {
  const slices: string[] = [];
  const identities: Identity[] = [];
  for (const host of hosts) {
    if (!all && !(await host.publishes())) continue;
    slices.push(...host.claims.of(SUBNET));
    identities.push(...host.containers.values());
  }
  const labelsOf = new Map(identities.map(({ id, labels }) => [id, labels.join()]));
  return (
    new Set(slices).size === slices.length &&
    identities.every(({ id, labels }) => labelsOf.get(id) === labels.join())
  );
}

/** Restores the store from a backup without claims. Each host has to confirm its own again. */
function loseStore(entries: Map<string, Entry>, hosts: readonly Host[]): void {
  entries.clear();
  for (const { claims } of hosts) claims.isConfirmed = false;
}

/** In each step, three hosts act at the same time. */
function uniqueness(without?: Guard, actions: readonly Action[] = ACTIONS) {
  const action = fc.constantFrom<Action>(...actions, 'run', 'connect');
  return fc.property(
    fc.array(fc.tuple(fc.tuple(action, action, action), fc.noBias(fc.nat(19))), {
      maxLength: 60,
      size: 'max',
    }),
    async (steps) => {
      const entries = new Map<string, Entry>();
      const hosts = ['a', 'b', 'c'].map((name) => new Host(name, entries, without));
      for (const host of hosts) await host.crash();
      const ignoreOutage = (error: Error): void => assert.equal(error.message, 'not reachable');
      for (const [step, chance] of steps) {
        if (chance === 0 && actions === ACTIONS) loseStore(entries, hosts);
        await Promise.all(step.map((what, at) => hosts[at]![what]().catch(ignoreOutage)));
        if (!(await isUnique(hosts, actions !== ACTIONS))) return false;
      }
      return true;
    },
  );
}

test('no number has two label sets, and no address two hosts', () =>
  fc.assert(uniqueness(), { numRuns: RUNS }));

test('hosts that are cut off or have restarted without the store have no number with two label sets', () =>
  fc.assert(uniqueness(undefined, ['stop', 'crash', 'partition', 'jump', 'leave']), { numRuns: RUNS }));

for (const guard of GUARDS)
  longTest(`the model finds a duplicate without the ${guard}`, async () => {
    const run = fc.assert(uniqueness(guard), {
      numRuns: 10_000,
      endOnFailure: true,
    });
    await assert.rejects(run, (error: Error) => /returning false/.test(String(error.cause)));
  });
