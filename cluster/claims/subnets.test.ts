import assert from 'node:assert/strict';
import { test } from 'node:test';
import { silentLog } from '../../base/core/index.ts';
import type { Store } from '../../base/kvstore/index.ts';
import { memoryStore } from '../../base/kvstore/memory-store.test-support.ts';
import { Claims } from './claims.ts';
import { SubnetClaims } from './subnets.ts';

const [FIRST, SECOND] = ['10.210.0.0/24', '10.210.1.0/24'];

const among =
  (...subnets: string[]) =>
  (taken: readonly string[]): string[] =>
    subnets.filter((subnet) => !taken.includes(subnet));
const asItIs = async (subnet?: string): Promise<string | undefined> => subnet;

function host(id: string, shared: Store = memoryStore()) {
  const [claims, clock] = [
    new Claims({ local: memoryStore(), shared, id, name: id, log: silentLog }),
    { ms: 0 },
  ];
  const subnets = new SubnetClaims(claims, shared, { now: () => clock.ms });
  return { subnets, shared, clock, claimed: () => claims.of('subnets') };
}

test('a host gets no subnet that another one has claimed or that a cluster-wide network has', async () => {
  const { subnets, shared } = host('a');
  await host('b', shared).subnets.withSubnet(among(FIRST), asItIs);
  await shared.put('networks/shop', { IPAM: { Config: [{ Subnet: SECOND }] } });
  assert.equal(await subnets.withSubnet(among(FIRST, SECOND), asItIs), undefined);
});

test('a network gets no claim while the shared store is known to be away', async () => {
  const { subnets, claimed } = host('a', { ...memoryStore(), isConnected: false });
  assert.deepEqual([await subnets.forNetwork(among(FIRST), asItIs), claimed()], [undefined, []]);
});

test('a subnet is kept from other networks and from a release only while its network is being created', async () => {
  const { subnets, claimed } = host('a');
  await subnets.forNetwork(among(FIRST), async () => {
    assert.equal(await subnets.withSubnet(among(FIRST, SECOND), asItIs), SECOND);
    await subnets.releaseUnused(() => false);
  });
  assert.deepEqual(claimed(), [FIRST, SECOND]);
  assert.equal(await subnets.forNetwork(among(FIRST), asItIs), FIRST);
  await subnets.releaseUnused((subnet) => subnet === SECOND);
  assert.deepEqual(claimed(), [SECOND]);
});

test('a client counts as creating networks during a request, and for a moment afterwards', async () => {
  const { subnets, clock } = host('a');
  const seen = [subnets.isCreating, await subnets.forNetwork(among(FIRST), async () => subnets.isCreating)];
  subnets.noteNetwork();
  seen.push(subnets.isCreating);
  clock.ms += 1_500;
  assert.deepEqual([...seen, subnets.isCreating], [false, true, true, false]);
});

test('a host gives a subnet up if it overlaps one of another size that another host has claimed', async () => {
  const { subnets, shared, claimed } = host('a');
  await host('b', shared).subnets.withSubnet(among('10.210.0.0/25'), asItIs);
  await subnets.withSubnet(among('10.9.0.0/24'), asItIs);
  assert.equal(await subnets.withSubnet(among(FIRST), asItIs), undefined);
  assert.deepEqual(claimed(), ['10.9.0.0/24']);
});
