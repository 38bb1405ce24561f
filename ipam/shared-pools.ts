/**
 * Keeps networks working that an early version of weir has created. Docker requests a pool of addresses for each
 * network. Today each pool has its own subnet, and a record under "ipam/pools/" in the store. In early versions, all
 * networks shared the first subnet of the setting `cluster-cidr`, and their pools had no records. After an upgrade,
 * Docker still sends the old pool IDs. Without a record, weir would refuse these IDs, and could give the subnet to a
 * new network.
 *
 * So at the agent's start, this file writes one stand-in record for each such shared subnet. The record reserves the
 * subnet, and makes every pool ID with that subnet valid (pool-registry.ts). It stays as long as Docker has such
 * networks.
 *
 * For example, the store has the addresses 10.210.0.2 and 10.210.9.2, both allocated by the pool
 * "local/10.210.0.0/24/<token>", which has no record. The second is from a subnet that the pool got when its first was
 * full. The result is the record "local/10.210.0.0/24/000000000000" with `{ grows: true, further: ['10.210.9.0/24'] }`:
 * the pool may get more subnets, and has got this one.
 */
import { cidrContains, parseCidr, prefixAround } from '../base/core/index.ts';
import type { Cidr } from '../base/core/index.ts';
import type { Store } from '../base/kvstore/index.ts';
import { parsePoolId } from './pool-id.ts';
import { ADDRESSES, POOLS } from './records.ts';

/** The last part of a stand-in record's pool ID. In other pool IDs, that part is random (pool-id.ts). */
const TOKEN = '0'.repeat(12);
/**
 * The keys under which early versions listed the subnets that they added, such as "ipam/prefixes/10.210.9.0/24". They
 * are deleted.
 */
const LEGACY_PREFIXES = 'ipam/prefixes/';

/** Returns the pool ID of the stand-in record for a shared subnet. */
export function sharedId(cidr: Cidr): string {
  return `local/${cidr.text}/${TOKEN}`;
}

export function isSharedId(poolId: string): boolean {
  return poolId.endsWith(`/${TOKEN}`);
}

/**
 * Writes a stand-in record for each subnet that is in use but has no pool record. It finds these among `subnets`, the
 * subnets of existing networks, and in the pool IDs of allocated addresses. Idempotent.
 */
export async function recordSharedPools(store: Store, subnets: readonly string[]): Promise<void> {
  const recordedIds = new Set((await store.list(POOLS)).map(({ key }) => key.slice(POOLS.length)));
  const recordedSubnets = new Set([...recordedIds].map((id) => parsePoolId(id)?.cidr.text));
  // Maps each shared subnet to the extra subnets of its pools, found from allocated addresses outside of it.
  const extraSubnets = new Map(
    subnets.filter((subnet) => !recordedSubnets.has(subnet)).map((subnet) => [subnet, new Set<string>()]),
  );
  for (const { key, value } of await store.list(ADDRESSES)) {
    // The IDs of the pools that have allocated the address: for this host (`local`), or for a swarm manager (`global`).
    const { local, global } = value as { local?: string; global?: string };
    for (const id of [local, global]) {
      const cidr = id === undefined || recordedIds.has(id) ? undefined : parsePoolId(id)?.cidr;
      if (cidr === undefined || recordedSubnets.has(cidr.text)) continue;
      const extras = extraSubnets.get(cidr.text) ?? new Set();
      extraSubnets.set(cidr.text, extras);
      const address = key.slice(ADDRESSES.length);
      if (!cidrContains(cidr, address)) extras.add(prefixAround(address, cidr.length).text);
    }
  }
  const legacyEntries = await store.list(LEGACY_PREFIXES);
  if (extraSubnets.size + legacyEntries.length === 0) return;
  await store.apply([
    ...[...extraSubnets].map(([subnet, extras]) => ({
      put: POOLS + sharedId(parseCidr(subnet)),
      value: { grows: true, further: [...extras] },
    })),
    ...legacyEntries.map(({ key }) => ({ delete: key })),
  ]);
}
