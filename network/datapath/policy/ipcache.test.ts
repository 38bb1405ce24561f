import assert from 'node:assert/strict';
import test from 'node:test';
import { fakeMaps } from '../fake-maps.test-support.ts';
import type { FakeMaps } from '../fake-maps.test-support.ts';
import { writeFormerName } from './enforcement.test-support.ts';
import { Ipcache, ipcacheKeyText } from './ipcache.ts';

const HOST = 1;
const WORLD = 2;
const UNROUTABLE = 1;
const NATIVE = 2;
const RANGE = 0x1000001;

/** Returns the map as prefix → identity and flags. */
function contents({ maps }: FakeMaps): Record<string, [number, number]> {
  return Object.fromEntries(
    [...maps.ipcache.entries()].map(([key, { identity, flags }]) => [ipcacheKeyText(key), [identity, flags]]),
  );
}

function setUp(): { fake: FakeMaps; ipcache: Ipcache } {
  const fake = fakeMaps();
  return { fake, ipcache: new Ipcache(fake.maps.ipcache) };
}

test('all other addresses belong to the world, in both families', () => {
  const { fake, ipcache } = setUp();
  ipcache.update({ cluster: ['10.210.0.0/16'], native: ['172.16.0.0/12'], host: ['192.0.2.7', 'fd00::1'] });
  assert.deepEqual(contents(fake), {
    '0.0.0.0/0': [WORLD, 0],
    '::/0': [WORLD, 0],
    '10.210.0.0/16': [WORLD, UNROUTABLE],
    '172.16.0.0/12': [WORLD, NATIVE],
    '192.0.2.7/32': [HOST, 0],
    'fd00::1/128': [HOST, 0],
  });
  const keys = [...fake.maps.ipcache.entries()].map(([key]) => key);
  assert.deepEqual(
    keys.find(({ address }) => address === '10.210.0.0'),
    { prefixLength: 96 + 16, address: '10.210.0.0' },
  );
});

test('a policy range inherits the flags of the prefix around it, and a prefix in a range has its identity', () => {
  const { fake, ipcache } = setUp();
  const policy = [
    { cidr: '172.16.0.0/12', id: RANGE },
    { cidr: '10.0.0.0/8', id: RANGE + 1 },
    { cidr: '10.210.3.0/24', id: RANGE + 2 },
    { cidr: '0.0.0.0/0', id: RANGE + 3 },
  ];
  ipcache.update({ cluster: ['10.210.0.0/16'], native: ['172.16.0.0/12', '172.20.0.0/16'], policy });
  assert.deepEqual(contents(fake), {
    '0.0.0.0/0': [RANGE + 3, 0],
    '::/0': [WORLD, 0],
    '10.210.0.0/16': [RANGE + 1, UNROUTABLE],
    '172.16.0.0/12': [RANGE, NATIVE],
    '172.20.0.0/16': [RANGE, NATIVE],
    '10.0.0.0/8': [RANGE + 1, 0],
    '10.210.3.0/24': [RANGE + 2, UNROUTABLE],
  });
});

test('a LAN of the host inside the cluster CIDR is outside, except for networks in it', () => {
  const { fake, ipcache } = setUp();
  ipcache.update({ cluster: ['10.210.0.0/16', '10.210.5.128/28'], external: ['10.210.5.0/24'] });
  const { '10.210.0.0/16': cluster, '10.210.5.0/24': lan, '10.210.5.128/28': network } = contents(fake);
  assert.deepEqual([cluster?.[1], lan?.[1], network?.[1]], [UNROUTABLE, 0, UNROUTABLE]);
});

test('an address of the host has the host identity, also inside policy ranges and networks', () => {
  const { fake, ipcache } = setUp();
  ipcache.update({
    cluster: ['10.210.0.0/16'],
    policy: [{ cidr: '10.210.0.1/32', id: RANGE }],
    host: ['10.210.0.1'],
  });
  assert.deepEqual(contents(fake)['10.210.0.1/32'], [HOST, 0]);
});

test('writes only changes, new entries before deleting old ones', () => {
  const { fake, ipcache } = setUp();
  ipcache.update({ cluster: ['10.210.0.0/16'], host: ['192.0.2.7'] });
  const writes: string[] = [];
  fake.raw('weir_ipcache').onWrite = (what, count) => writes.push(`${what} ${count}`);
  ipcache.update({ host: ['192.0.2.7'] });
  assert.deepEqual(writes, []);
  ipcache.update({ host: ['192.0.2.8'], cluster: ['10.210.0.0/16', '10.99.0.0/24'] });
  assert.deepEqual(writes, ['set 2', 'delete 1']);
  assert.deepEqual(Object.keys(contents(fake)).toSorted(), [
    '0.0.0.0/0',
    '10.210.0.0/16',
    '10.99.0.0/24',
    '192.0.2.8/32',
    '::/0',
  ]);
});

test('keeps the ranges of an earlier process until the policy is updated, and compares the other entries', () => {
  const { fake, ipcache } = setUp();
  const policy = [{ cidr: '10.0.0.0/8', id: RANGE + 5 }];
  ipcache.update({ cluster: ['10.210.0.0/16'], native: ['10.9.0.0/16'], policy, host: ['192.0.2.7'] });
  const next = new Ipcache(fake.maps.ipcache);
  assert.deepEqual(next.sources.policy, policy, 'one range per identity, without the prefixes in it');
  assert.equal(next.rangeOf(RANGE + 5), '10.0.0.0/8');
  fake.raw('weir_ipcache').onWrite = (what) => assert.equal(what, 'delete');
  next.update({ cluster: ['10.210.0.0/16'], native: ['10.9.0.0/16'], host: [] });
  assert.deepEqual(contents(fake)['10.0.0.0/8'], [RANGE + 5, 0]);
  assert.equal(contents(fake)['192.0.2.7/32'], undefined);
  fake.raw('weir_ipcache').onWrite = () => {};
  next.update({ policy: [{ cidr: '10.0.0.0/9', id: RANGE + 6 }] });
  assert.deepEqual([next.rangeOf(RANGE + 5), next.rangeOf(RANGE + 6)], [undefined, '10.0.0.0/9']);
});

test('completes a failed write in the next update', () => {
  const { fake, ipcache } = setUp();
  ipcache.update({});
  const map = fake.raw('weir_ipcache');
  map.maxEntries = 3;
  assert.throws(() => ipcache.update({ host: ['192.0.2.7', '192.0.2.8'] }), /full/);
  assert.deepEqual(ipcache.sources.host, []);
  map.maxEntries = 100;
  ipcache.update({ host: ['192.0.2.8', '192.0.2.9'] });
  assert.deepEqual(Object.keys(contents(fake)).toSorted(), [
    '0.0.0.0/0',
    '192.0.2.8/32',
    '192.0.2.9/32',
    '::/0',
  ]);
});

test('containers of other hosts stay while other prefixes change, also after a restart', () => {
  const { fake, ipcache } = setUp();
  const cluster = ['10.210.0.0/16'];
  const remote = { identity: 600, host: '192.0.2.77', network: 3, groups: [3, 4] };
  ipcache.update({ cluster });
  ipcache.addRemote('10.210.1.40', remote);
  ipcache.update({ cluster, host: ['192.0.2.7'] });
  const next = new Ipcache(fake.maps.ipcache);
  next.update({ cluster });
  assert.deepEqual([...next.remote], ['10.210.1.40']);
  const [, entry] = [...fake.maps.ipcache.entries()].find(([key]) => key.address === '10.210.1.40')!;
  const { identity, tunnel, network, groups } = entry;
  assert.deepEqual({ identity, host: tunnel, network, groups: groups.filter(Boolean) }, remote);
  next.remove('10.210.1.40');
  assert.equal(contents(fake)['10.210.1.40/32'], undefined);
  assert.deepEqual([...next.remote], []);
});

test('addresses of other hosts have their identity, the policy range around them, and survive a restart', () => {
  const { fake, ipcache } = setUp();
  const nodes = ['192.0.2.8', '198.51.100.8', '192.0.2.7'].map((address) => ({ address, host: '192.0.2.8' }));
  const policy = [{ cidr: '192.0.2.0/24', id: RANGE }];
  ipcache.update({ native: ['198.51.100.0/24'], policy, host: ['192.0.2.7'], nodes });
  const entryAt = (address: string): unknown => {
    const found = [...fake.maps.ipcache.entries()].find(([key]) => key.address === address);
    const { identity, flags, tunnel, range } = found![1];
    return { identity, flags, tunnel, range };
  };
  const node = { identity: 6, flags: 0, tunnel: '192.0.2.8', range: RANGE };
  assert.deepEqual(entryAt('192.0.2.8'), node);
  assert.deepEqual(entryAt('198.51.100.8'), { ...node, flags: NATIVE, range: 0 });
  assert.deepEqual(contents(fake)['192.0.2.7/32'], [HOST, 0], 'an address of this host stays its own');
  const next = new Ipcache(fake.maps.ipcache);
  next.update({ host: ['192.0.2.7'] });
  assert.deepEqual(contents(fake)['192.0.2.8/32'], [6, 0]);
  next.update({ nodes: [] });
  assert.equal(contents(fake)['192.0.2.8/32'], undefined);
});

test('a change of the networks visits no container of another host', (t) => {
  const { fake, ipcache } = setUp();
  const groups = [7];
  for (let at = 1; at <= 50; at++)
    ipcache.addRemote(`10.210.1.${at}`, { identity: 300, host: '192.0.2.8', network: 7, groups });
  const compared = t.mock.fn(() => 7);
  Object.defineProperty(groups, 0, { get: compared });
  ipcache.update({ cluster: ['10.210.0.0/16'] });
  ipcache.update({ cluster: ['10.210.0.0/16', '10.211.0.0/16'] });
  assert.deepEqual([compared.mock.callCount(), fake.raw('weir_ipcache').size], [0, 54]);
});

test("an address of the previous release's names stays until it is removed, and does not hide a range that starts there", () => {
  const fake = fakeMaps();
  const identities = (): unknown[] =>
    ['192.0.2.0/32', '192.0.2.0/24'].map((text) => contents(fake)[text]?.[0]);
  writeFormerName(fake.maps, '192.0.2.0', RANGE + 1);
  const ipcache = new Ipcache(fake.maps.ipcache);
  ipcache.update({ policy: [{ cidr: '192.0.2.0/24', id: RANGE }] });
  assert.deepEqual(identities(), [RANGE + 1, RANGE]);
  ipcache.update({});
  ipcache.removeSingle(['192.0.2.0']);
  assert.deepEqual(identities(), [undefined, RANGE]);
});
