import { test } from 'node:test';
import assert from 'node:assert/strict';
import { rmSync } from 'node:fs';
import path from 'node:path';
import { UserError, cidrContains, cidrsOverlap, parseCidr, silentLog } from '../base/core/index.ts';
import { sized } from '../base/core/long.test-support.ts';
import * as fc from '../base/core/random.test-support.ts';
import { openEmbeddedStore } from '../base/kvstore/index.ts';
import type { Store } from '../base/kvstore/index.ts';
import { newStoreFile } from './ipam.test-support.ts';
import type { AddressOwner } from './address-claims.ts';
import { Ipam } from './ipam.ts';

/**
 * A small cluster of 32 addresses with subnets of 8 and then 4 addresses, so that pools and the cluster CIDR are often
 * full.
 */
interface Cluster {
  family: 4 | 6;
  range: { cidr: string; subnetLength: number };
  /** Possible subnets of a network in order. It gets the first free one. */
  blocks: string[];
  subnets: { subnet: string; range: string }[];
}

function clusterOf(family: 4 | 6, net: (name: number) => string): Cluster {
  const prefix = (name: number, host: number, bits: number): string =>
    `${atHost(net(name), host)}/${(family === 4 ? 32 : 128) - bits}`;
  return {
    family,
    range: { cidr: prefix(210, 0, 5), subnetLength: (family === 4 ? 32 : 128) - 3 },
    // The first four addresses contain the host's own; the last quarter is for smaller subnets.
    blocks: [
      ...[8, 16].map((host) => prefix(210, host, 3)),
      ...[4, 8, 12, 16, 20, 24, 28].map((host) => prefix(210, host, 2)),
    ],
    subnets: [
      { subnet: '', range: '' },
      { subnet: '', range: '' },
      { subnet: prefix(77, 0, 3), range: '' },
      { subnet: prefix(78, 0, 3), range: prefix(78, 4, 2) },
    ],
  };
}

const CLUSTERS = [clusterOf(4, (name) => `10.${name}.0.`), clusterOf(6, (name) => `fd00:${name}::`)];

type Step =
  | { act: 'pool'; which: number }
  | { act: 'closePool' | 'gateway'; pool: number }
  | { act: 'start'; pool: number; container: number }
  | { act: 'exact'; pool: number; host: number; container: number }
  | { act: 'free' | 'freeAgain'; held: number }
  | { act: 'remove'; container: number }
  | { act: 'wait'; seconds: number }
  | { act: 'route'; block: number }
  | { act: 'restart' };

const index = fc.nat(30);
const container = fc.nat(11);
const act = <const T extends string>(...acts: T[]): fc.Arbitrary<T> => fc.constantFrom(...acts);
const step: fc.Arbitrary<Step> = fc.oneof(
  { weight: 3, arbitrary: fc.record({ act: act('pool'), which: fc.nat(3) }) },
  { weight: 16, arbitrary: fc.record({ act: act('start'), pool: index, container }) },
  { weight: 1, arbitrary: fc.record({ act: act('closePool', 'gateway'), pool: index }) },
  { weight: 3, arbitrary: fc.record({ act: act('exact'), pool: index, host: fc.nat(31), container }) },
  { weight: 10, arbitrary: fc.record({ act: act('free', 'freeAgain'), held: index }) },
  { weight: 2, arbitrary: fc.record({ act: act('remove'), container }) },
  { weight: 1, arbitrary: fc.record({ act: act('wait'), seconds: fc.integer({ min: -99, max: 99 }) }) },
  { weight: 1, arbitrary: fc.record({ act: act('route'), block: fc.nat(8) }) },
  { weight: 1, arbitrary: fc.record({ act: act('restart') }) },
);

interface ModelPool {
  id: string;
  subnets: string[];
  range: string;
  grows: boolean;
}

/**
 * Splits a prefix into the last part of the address as a number, the text before it, and the length. An IPv6 address
 * has no last part if it is zero.
 */
function split(prefix: string): { base: string; host: number; length: number } {
  const [, base = '', last = '', length = ''] = /^(.*[.:])([0-9a-f]*)\/(\d+)$/.exec(prefix)!;
  return { base, host: Number.parseInt(last || '0', base.endsWith(':') ? 16 : 10), length: Number(length) };
}

function atHost(base: string, host: number): string {
  return `${base}${base.endsWith(':') ? (host === 0 ? '' : host.toString(16)) : host}`;
}

/** Returns the usable addresses of a subnet: all but the first one, and in IPv4 the last one. */
function usableOf(family: 4 | 6, cidr: string): string[] {
  const { base, host, length } = split(cidr);
  const amount = family === 4 ? 2 ** (32 - length) - 2 : 2 ** (128 - length) - 1;
  return Array.from({ length: amount }, (_, n) => atHost(base, host + n + 1));
}

/** Returns one of twelve containers. They have only four names, so that one can replace another. */
function ownerOf(number: number): AddressOwner {
  return { id: `id${number}`, name: `name${number % 4}` };
}

/**
 * A simple model of the expected state: allocated addresses with their containers, and released ones in the order of
 * release.
 */
class Model {
  readonly cluster: Cluster;
  pools: ModelPool[] = [];
  routed = new Set<string>();
  existing = new Set<string>();
  held = new Map<string, { pool: ModelPool; owner: AddressOwner | undefined }>();
  releases: { address: string; owner: AddressOwner | undefined }[] = [];
  gone: { address: string; pool: ModelPool }[] = [];

  constructor(cluster: Cluster) {
    this.cluster = cluster;
  }

  nextBlock(): string | undefined {
    const taken = [...this.pools.flatMap((pool) => pool.subnets), ...this.routed].map(parseCidr);
    return this.cluster.blocks.find((block) => !taken.some((cidr) => cidrsOverlap(cidr, parseCidr(block))));
  }

  free({ subnets, range }: ModelPool): string[] {
    const usable = subnets.flatMap((subnet) => usableOf(this.cluster.family, subnet));
    const isInside = (address: string): boolean => range === '' || cidrContains(parseCidr(range), address);
    return usable.filter((address) => isInside(address) && !this.held.has(address));
  }

  /** Returns the address that a container must get. Adds a subnet to the pool if necessary. */
  next(pool: ModelPool, claimant: AddressOwner): string | undefined {
    const free = this.free(pool);
    const releases = this.releases.filter(({ address }) => free.includes(address));
    const own =
      releases.findLast(({ owner }) => owner?.id === claimant.id) ??
      releases.findLast(
        ({ owner }) => owner !== undefined && owner.name === claimant.name && !this.existing.has(owner.id),
      );
    const unused = free.find((address) => !releases.some((release) => release.address === address));
    const unclaimed = releases.find(({ owner }) => owner === undefined || !this.existing.has(owner.id));
    const found = own?.address ?? unused ?? unclaimed?.address;
    const block = pool.grows ? this.nextBlock() : undefined;
    if (found !== undefined || block === undefined) return found ?? releases[0]?.address;
    pool.subnets.push(block);
    return this.next(pool, claimant);
  }

  hold(address: string, pool: ModelPool, owner?: AddressOwner): void {
    this.held.set(address, { pool, owner });
    this.releases = this.releases.filter((release) => release.address !== address);
  }

  release(address: string): void {
    const { pool, owner } = this.held.get(address)!;
    this.gone.push({ address, pool });
    this.releases.push({ address, owner });
    this.held.delete(address);
  }
}

class ModelTest {
  readonly cluster: Cluster;
  readonly model: Model;
  readonly clock = { time: 1_000_000, now: (): number => this.clock.time };
  readonly #file = newStoreFile();
  #claimant: AddressOwner | undefined;
  #store: Store | undefined;
  #ipam: Ipam | undefined;

  constructor(cluster: Cluster) {
    this.cluster = cluster;
    this.model = new Model(cluster);
  }

  get ipam(): Ipam {
    return this.#ipam!;
  }

  async restart(): Promise<void> {
    await this.#store?.close();
    this.#store = await openEmbeddedStore({ file: this.#file, log: silentLog });
    const other =
      this.cluster.family === 4
        ? { cidr: 'fd01::/48', subnetLength: 64 }
        : { cidr: '10.211.0.0/16', subnetLength: 24 };
    this.#ipam = await Ipam.open({
      store: this.#store,
      clock: this.clock,
      clusters: [this.cluster.range, other],
      hostRoutes: () => [...this.model.routed].map((block) => parseCidr(block)),
      claims: () =>
        Promise.resolve({
          ...(this.#claimant && { claimant: this.#claimant }),
          existing: this.model.existing,
          configured: new Set(),
        }),
    });
    // The driver does the same for restored endpoints.
    for (const [address, { owner }] of this.model.held) if (owner) this.#ipam.assign(address, owner);
  }

  async close(): Promise<void> {
    await this.#store?.close();
    rmSync(path.dirname(this.#file), { recursive: true });
  }

  async take(at: Step): Promise<void> {
    const { pools, held, gone, existing } = this.model;
    if (at.act === 'restart') await this.restart();
    else if (at.act === 'wait') this.clock.time += at.seconds * 1000;
    else if (at.act === 'route') this.toggleRoute(this.cluster.blocks[at.block]!);
    else if (at.act === 'remove') existing.delete(ownerOf(at.container).id);
    else if (at.act === 'pool') await this.openPool(at.which);
    else if (at.act === 'free') await this.free([...held.keys()][at.held % held.size]);
    else if (at.act === 'freeAgain') await this.freeAgain(gone[at.held % gone.length]);
    else if ('pool' in at) await this.useOf(pools[at.pool % pools.length], at);
  }

  async useOf(pool: ModelPool | undefined, at: Step): Promise<void> {
    if (pool === undefined) return;
    if (at.act === 'closePool') await this.closePool(pool);
    if (at.act === 'gateway') await this.gateway(pool);
    if (at.act === 'start') await this.start(pool, ownerOf(at.container));
    if (at.act === 'exact')
      await this.exact(pool, atHost(split(pool.subnets[0]!).base, at.host), ownerOf(at.container));
  }

  async openPool(which: number): Promise<void> {
    const { subnet, range } = this.cluster.subnets[which]!;
    const owner = this.model.pools.find((pool) => subnet !== '' && pool.subnets[0] === subnet);
    const isUsed = [...this.model.held.values()].some(({ pool }) => pool === owner);
    const block = this.model.nextBlock();
    const request = this.ipam.requestPool({
      addressSpace: 'local',
      subnet,
      range,
      ipv6: this.cluster.family === 6,
    });
    if (isUsed) return assert.rejects(request, { code: 'POOL_OVERLAP' });
    if (subnet === '' && block === undefined) return assert.rejects(request, { code: 'POOLS_EXHAUSTED' });
    const { id, cidr } = await request;
    assert.equal(cidr, subnet || block);
    this.model.pools = this.model.pools.filter((pool) => pool !== owner);
    this.model.pools.push({ id, subnets: [cidr], range, grows: subnet === '' });
  }

  toggleRoute(block: string): void {
    const { routed } = this.model;
    if (!routed.delete(block)) routed.add(block);
  }

  async closePool(pool: ModelPool): Promise<void> {
    const { model } = this;
    await this.ipam.releasePool(pool.id);
    for (const [address, holder] of model.held) if (holder.pool === pool) model.release(address);
    model.pools = model.pools.filter((other) => other !== pool);
    const subnets = pool.subnets.map(parseCidr);
    model.releases = model.releases.filter(
      ({ address }) => !subnets.some((cidr) => cidrContains(cidr, address)),
    );
  }

  async start(pool: ModelPool, owner: AddressOwner): Promise<void> {
    this.#claimant = owner;
    this.model.existing.add(owner.id);
    const request = this.ipam.requestAddress({ poolId: pool.id, address: '', isGateway: false });
    const address = this.model.next(pool, owner);
    if (address === undefined) return assert.rejects(request, { code: 'POOL_EXHAUSTED' });
    assert.equal(await request, this.#withLength(pool, address));
    this.#join(pool, address, owner);
  }

  /** Requests the gateway, as Docker does first. It is the first address of the subnet if that is free. */
  async gateway(pool: ModelPool): Promise<void> {
    const first = usableOf(this.cluster.family, pool.subnets[0]!)[0]!;
    if (this.model.held.has(first)) return;
    const request = this.ipam.requestAddress({ poolId: pool.id, address: '', isGateway: true });
    assert.equal(await request, this.#withLength(pool, first));
    this.model.hold(first, pool);
  }

  async exact(pool: ModelPool, address: string, owner: AddressOwner): Promise<void> {
    const request = this.ipam.requestAddress({ poolId: pool.id, address, isGateway: false });
    if (!this.model.free({ ...pool, range: '' }).includes(address)) return assert.rejects(request, UserError);
    assert.equal(await request, this.#withLength(pool, address));
    this.#join(pool, address, owner);
  }

  async free(address: string | undefined): Promise<void> {
    if (address === undefined) return;
    await this.ipam.releaseAddress(this.model.held.get(address)!.pool.id, address);
    this.model.release(address);
  }

  /** Repeats a release. It must not free the address if another network has allocated it since. */
  async freeAgain(released: Model['gone'][number] | undefined): Promise<void> {
    if (released === undefined || this.model.held.get(released.address)?.pool === released.pool) return;
    await this.ipam.releaseAddress(released.pool.id, released.address);
  }

  check(): void {
    const got = this.ipam.addresses().map(({ address, poolId }) => `${address} ${poolId}`);
    const want = [...this.model.held].map(([address, { pool }]) => `${address} ${pool.id}`);
    assert.deepEqual(got.toSorted(), want.toSorted());
    const subnets = this.ipam.list().map(({ cidr }) => cidr);
    assert.deepEqual(subnets.toSorted(), this.model.pools.flatMap((pool) => pool.subnets).toSorted());
  }

  #join(pool: ModelPool, address: string, owner: AddressOwner): void {
    this.ipam.assign(address, owner);
    this.model.hold(address, pool, owner);
  }

  #withLength({ subnets }: ModelPool, address: string): string {
    const subnet = subnets.find((cidr) => cidrContains(parseCidr(cidr), address))!;
    return `${address}/${split(subnet).length}`;
  }
}

for (const cluster of CLUSTERS) {
  test(`IPv${cluster.family}: any sequence of requests, releases and restarts matches the model`, async () => {
    await fc.assert(
      fc.property(fc.array(step, { minLength: 5, maxLength: 80, size: 'max' }), async (steps) => {
        const scene = new ModelTest(cluster);
        try {
          await scene.restart();
          for (const at of steps) {
            await scene.take(at);
            scene.check();
          }
          await scene.restart();
          scene.check();
        } finally {
          await scene.close();
        }
      }),
      { numRuns: sized(5, 15, 100) },
    );
  });

  test(`IPv${cluster.family}: concurrent requests never get the same address`, async () => {
    const scene = new ModelTest(cluster);
    await scene.restart();
    const { ipam } = scene;
    const ipv6 = cluster.family === 6;
    const pools = await Promise.all(
      cluster.subnets.map(({ subnet, range }) =>
        ipam.requestPool({ addressSpace: 'local', subnet, range, ipv6 }),
      ),
    );
    const holders = new Map<string, string>();
    const given = new Set<string>();
    let times = 0;
    const container = async (poolId: string, rounds: number): Promise<void> => {
      for (let n = 0; n < rounds; n++) {
        const address = await ipam
          .requestAddress({ poolId, address: '', isGateway: false })
          .catch((error: unknown) => {
            assert.ok(error instanceof UserError && error.code === 'POOL_EXHAUSTED', String(error));
            return undefined;
          });
        if (address === undefined) continue;
        times++;
        given.add(address);
        assert.equal(holders.get(address), undefined, `${address} is allocated twice`);
        holders.set(address, poolId);
        await Promise.resolve();
        holders.delete(address);
        const release = (): Promise<void> => ipam.releaseAddress(poolId, address.replace(/\/\d+$/, ''));
        await Promise.all([release(), release()]);
      }
    };
    await Promise.all(Array.from({ length: 30 }, (_, n) => container(pools[n % 4]!.id, 20)));
    assert.ok(times > given.size && given.size > 1, 'addresses are reused');
    assert.deepEqual(ipam.addresses(), []);
    await scene.close();
  });
}
