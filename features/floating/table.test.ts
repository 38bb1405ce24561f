import assert from 'node:assert/strict';
import { test } from 'node:test';
import { monotonicClock, silentLog } from '../../base/core/index.ts';
import { temporaryStore } from '../../base/kvstore/embedded/files.test-support.ts';
import { type Store } from '../../base/kvstore/index.ts';
import { requireJoinable, shareRanges } from './feature.ts';
import { parseRange } from './range.ts';
import { type OtherHosts, Reports } from './reports.ts';
import { ServiceAddresses } from './service-addresses.ts';
import { FloatingTable, rangeKey } from './table.ts';

const LAN = { key: rangeKey('lan'), value: parseRange('lan', { addresses: '192.0.2.240-243' }) };
const NO_HOSTS: OtherHosts = { names: () => [], isLive: () => false, addresses: () => [] };

async function open(
  local: Store,
  shared?: Store,
): Promise<{ table: FloatingTable; assign: (name: string, on?: string) => Promise<string | undefined> }> {
  const table = new FloatingTable(local, shared);
  await table.load();
  const reports = new Reports(NO_HOSTS, monotonicClock);
  const addresses = new ServiceAddresses({
    table,
    reports,
    hosts: NO_HOSTS,
    ownAddresses: () => [],
    log: silentLog,
  });
  const assign = async (name: string, on = 'lan'): Promise<string | undefined> => {
    await addresses.assign({ name, networks: ['shop'] }, on);
    return addresses.find({ name, networks: ['shop'] }, on)?.address;
  };
  return { table, assign };
}

test('hosts that reserve at once get one address for each service, and none twice', async () => {
  const shared = await temporaryStore();
  const [one, two] = [await open(await temporaryStore(), shared), await open(await temporaryStore(), shared)];
  await one.table.change(() => [LAN]);
  const [a, b, c, d] = await Promise.all([
    one.assign('web'),
    two.assign('web'),
    one.assign('dns'),
    two.assign('mail'),
  ]);
  assert.equal(a, b);
  assert.deepEqual(new Set([a, c, d]), new Set(['192.0.2.240', '192.0.2.241', '192.0.2.242']));
});

test('a range skips an address that a service has named, and is full after its last one', async () => {
  const { table, assign } = await open(await temporaryStore());
  await table.change(() => [LAN]);
  await assign('dns', '192.0.2.240');
  assert.deepEqual(
    [await assign('a'), await assign('b'), await assign('c')],
    ['192.0.2.241', '192.0.2.242', '192.0.2.243'],
  );
  await assert.rejects(assign('d'), { code: 'FLOATING_FULL' });
});

test('a host gives entries back to a store that has lost them, but not those that were deleted', async () => {
  const [local, shared, empty] = [await temporaryStore(), await temporaryStore(), await temporaryStore()];
  const { table, assign } = await open(local, shared);
  await table.change(() => [LAN]);
  await assign('web');
  await (await open(local, empty)).table.compare();
  const other = await open(await temporaryStore(), empty);
  await other.table.compare();
  assert.deepEqual([...other.table.reservations], [['192.0.2.240', { network: 'shop', service: 'web' }]]);
  await other.table.change(() => [{ key: LAN.key }]);
  const returned = await open(local, empty);
  await returned.table.compare();
  assert.deepEqual(returned.table.ranges, []);
});

test('a joining host brings a range that the cluster has deleted, and is refused for an address of another service', async () => {
  const [local, shared] = [await temporaryStore(), await temporaryStore()];
  const [single, member] = [await open(local), await open(await temporaryStore(), shared)];
  await single.table.change(() => [LAN]);
  await member.table.change(() => [{ key: LAN.key }]);
  await requireJoinable(local, shared);
  await shareRanges(local, shared);
  assert.equal(await member.assign('web'), await single.assign('dns'));
  await assert.rejects(requireJoinable(local, shared), /service dns belongs to service web/);
});
