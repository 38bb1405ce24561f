/** Creates an Ipam with its own store, with short functions for Docker's requests. */
import assert from 'node:assert/strict';
import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { UserError, silentLog } from '../base/core/index.ts';
import { openEmbeddedStore } from '../base/kvstore/index.ts';
import type { Store } from '../base/kvstore/index.ts';
import { Ipam } from './ipam.ts';
import { recordSharedPools } from './shared-pools.ts';
import type { IpamOptions, PoolResponse } from './contract.ts';
import type { HostRoute } from './pool-registry.ts';

/** Folder for stores. These tests do not need the disk, whose syncs are slow. */
const MEMORY = existsSync('/dev/shm') ? '/dev/shm' : tmpdir();
const root = mkdtempSync(path.join(MEMORY, 'weir-ipam-'));
process.on('exit', () => rmSync(root, { recursive: true }));
let made = 0;

/** Returns a path in memory for a store that does not exist yet. */
export const newStoreFile = (): string => path.join(root, String(++made), 'store.json');

/** Options of a dual-stack host. */
export const DUAL = {
  clusters: [
    { cidr: '10.210.0.0/16', subnetLength: 24 },
    { cidr: 'fd00:210::/48', subnetLength: 64 },
  ],
};

/** `legacySubnets` are those of networks from the time when all shared one. */
type Options = Partial<IpamOptions> & { legacySubnets?: string[] };

export interface TestIpam {
  ipam: Ipam;
  store: Store;
  clock: { time: number; now(): number };
  routes: HostRoute[];
  /** Opens the same store again. */
  restart(change?: Options): Promise<void>;
}

export async function setUp(change: Options = {}): Promise<TestIpam & AsyncDisposable> {
  const file = newStoreFile();
  const clock = { time: 1_000_000, now: () => clock.time };
  const routes: HostRoute[] = [];
  const open = async (more: Options): Promise<{ store: Store; ipam: Ipam }> => {
    const store = await openEmbeddedStore({ file, log: silentLog });
    const options = {
      store,
      clock,
      hostRoutes: () => routes,
      clusters: [{ cidr: '10.210.0.0/16', subnetLength: 24 }],
      ...more,
    };
    try {
      await recordSharedPools(store, more.legacySubnets ?? []);
      return { store, ipam: await Ipam.open(options) };
    } catch (error) {
      await store.close();
      throw error;
    }
  };
  const at = {
    ...(await open(change)),
    clock,
    routes,
    async restart(more: Options = {}): Promise<void> {
      await at.store.close();
      Object.assign(at, await open({ ...change, ...more }));
    },
    [Symbol.asyncDispose]: () => at.store.close(),
  };
  return at;
}

export const pool = (ipam: Ipam, subnet = '', range = '', addressSpace = 'local'): Promise<PoolResponse> =>
  ipam.requestPool({ addressSpace, subnet, range, ipv6: false });
export const pool6 = (ipam: Ipam, subnet = '', range = '', addressSpace = 'local'): Promise<PoolResponse> =>
  ipam.requestPool({ addressSpace, subnet, range, ipv6: true });
export const next = (ipam: Ipam, poolId: string): Promise<string> =>
  ipam.requestAddress({ poolId, address: '', isGateway: false });
/** Allocates this number of addresses, 256 at a time. */
export async function take(ipam: Ipam, poolId: string, amount: number): Promise<void> {
  for (let n = 0; n < amount; n += 256)
    await Promise.all(Array.from({ length: Math.min(256, amount - n) }, () => next(ipam, poolId)));
}
export const exact = (ipam: Ipam, poolId: string, address: string): Promise<string> =>
  ipam.requestAddress({ poolId, address, isGateway: false });
export const gateway = (ipam: Ipam, poolId: string, address = ''): Promise<string> =>
  ipam.requestAddress({ poolId, address, isGateway: true });
export const refused = (code: string, message: RegExp) => (error: unknown) => {
  assert.ok(error instanceof UserError);
  assert.equal(error.code, code);
  assert.match(error.message, message);
  assert.ok(!error.message.includes('\n'));
  return true;
};
