/** Single addresses in the ipcache: those of services, of containers on other hosts, of DNS names and of hosts. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { RESERVED } from '../../../base/identity/index.ts';
import { type IpcacheEntry, IpcacheFlag } from '../../../bpf/index.ts';
import { fakeMaps } from '../fake-maps.test-support.ts';
import { writeFormerName } from './enforcement.test-support.ts';
import { Ipcache, ipcacheKeyText, type RemoteContainer } from './ipcache.ts';

const { IPCACHE_SERVICE: SERVICE, IPCACHE_UNROUTABLE: UNROUTABLE } = IpcacheFlag;
const RANGE = 0x100_0001;
const REMOTE: RemoteContainer = { identity: 700, announced: 0, host: '192.0.2.2', network: 2, groups: [2] };

function setUp() {
  const fake = fakeMaps();
  const at = (prefix: string): IpcacheEntry | undefined =>
    [...fake.maps.ipcache.entries()].find(([key]) => ipcacheKeyText(key) === prefix)?.[1];
  const restart = (): Ipcache => new Ipcache(fake.maps.ipcache);
  return { ipcache: restart(), at, restart, maps: fake.maps, map: fake.raw('weir_ipcache') };
}

test('the address of a service is in the map until it is removed, and refuses other ports if it is set to', () => {
  const { ipcache, at } = setUp();
  ipcache.addService('10.210.0.254');
  assert.equal(at('10.210.0.254/32')?.flags, SERVICE);
  ipcache.addService('10.210.0.254', true);
  assert.equal(at('10.210.0.254/32')?.flags, SERVICE | IpcacheFlag.IPCACHE_REFUSING);
  ipcache.remove('10.210.0.254');
  ipcache.update({});
  assert.deepEqual([at('10.210.0.254/32'), ipcache.services.size], [undefined, 0]);
});

test('a prefix that a removed address had is written again when the policy needs it', () => {
  const { ipcache, at } = setUp();
  ipcache.update({ policy: [{ cidr: '10.9.0.1/32', id: RANGE }] });
  ipcache.remove('10.9.0.1');
  assert.equal(at('10.9.0.1/32')?.identity, RANGE);
  ipcache.addService('10.9.0.1');
  ipcache.update({});
  ipcache.remove('10.9.0.1');
  ipcache.update({});
  assert.equal(at('10.9.0.1/32')?.identity, RANGE);
  ipcache.update({ policy: [] });
  ipcache.update({ policy: [{ cidr: '10.9.0.1/32', id: RANGE }] });
  assert.equal(at('10.9.0.1/32')?.identity, RANGE);
});

test('each change of a container of another host is written, and the same one is not, also after a restart', () => {
  for (const change of [
    { identity: 701 },
    { announced: 9 },
    { host: '192.0.2.3' },
    { network: 3 },
    { groups: [2, 3] },
  ]) {
    const { ipcache, at, restart, map } = setUp();
    const wanted = { ...REMOTE, ...change };
    ipcache.addRemote('10.210.1.2', REMOTE);
    ipcache.addRemote('10.210.1.2', wanted);
    const { identity, announced, tunnel: host, network, groups } = at('10.210.1.2/32')!;
    assert.deepEqual({ identity, announced, host, network, groups: groups.filter(Boolean) }, wanted);
    map.onWrite = () => assert.fail('written again');
    restart().addRemote('10.210.1.2', wanted);
  }
});

test("a removed address that a host has becomes that host's again", () => {
  const { ipcache, at } = setUp();
  const nodes = ['192.0.2.2', '192.0.2.3'].map((address) => ({ address, host: address }));
  const addresses = ['192.0.2.1', '192.0.2.3', '192.0.2.9'];
  const identities = (): unknown[] => addresses.map((address) => at(`${address}/32`)?.identity);
  for (const address of addresses) ipcache.addRemote(address, REMOTE);
  ipcache.update({ host: ['192.0.2.1'], nodes });
  assert.deepEqual(identities(), [700, 700, 700]);
  assert.deepEqual(
    addresses.map((address, at) => (ipcache.remove(address), identities()[at])),
    [RESERVED.host, RESERVED['remote-node'], undefined],
  );
});

test('the next process finds each kind of address, and only real ranges as those of the policy', () => {
  const { ipcache, restart, at, maps } = setUp();
  const policy = [{ cidr: '172.16.0.0/12', id: RANGE }];
  ipcache.update({
    policy,
    native: ['172.16.1.0/24', '172.16.2.0/24'],
    floating: ['192.0.2.9'],
    host: ['192.0.2.1'],
  });
  ipcache.update({ cluster: ['172.16.3.0/24'] });
  ipcache.addService('10.210.0.254');
  ipcache.addRemote('10.210.1.2', REMOTE);
  writeFormerName(maps, '198.51.100.1', RANGE + 1);
  const next = restart();
  assert.deepEqual(
    [[...next.services], [...next.remote], [...next.named], next.sources.floating, next.sources.policy],
    [['10.210.0.254'], ['10.210.1.2'], ['198.51.100.1'], ['192.0.2.9'], policy],
  );
  next.update({});
  assert.deepEqual([at('192.0.2.1/32'), at('192.0.2.9/32')?.identity], [undefined, RESERVED.host]);
  assert.equal(next.rangeOf(RANGE), '172.16.0.0/12');
});

test("another host's address follows a change of the range around it", () => {
  const { ipcache, at } = setUp();
  ipcache.update({ nodes: [{ address: '192.0.2.2', host: '192.0.2.2' }] });
  assert.equal(at('192.0.2.2/32')?.range, 0);
  ipcache.update({ policy: [{ cidr: '192.0.2.0/24', id: RANGE }] });
  assert.deepEqual([at('192.0.2.2/32')?.range, ipcache.rangeOf(RANGE)], [RANGE, '192.0.2.0/24']);
});

test('only the range of a disconnected cluster has its flag, and not a network or a LAN inside it', () => {
  const { ipcache, at } = setUp();
  const [gone, network, lan] = ['10.64.0.0/16', '10.64.1.0/24', '10.64.2.0/24'];
  ipcache.update({ cluster: [gone, network], external: [lan], disconnected: [gone] });
  assert.deepEqual(
    [gone, network, lan, '0.0.0.0/0'].map((prefix) => at(prefix)?.flags),
    [UNROUTABLE | IpcacheFlag.IPCACHE_DISCONNECTED, UNROUTABLE, 0, 0],
  );
});

test('other clusters leave space for networks and hosts, and an address that is in the map needs none', () => {
  const { ipcache, map } = setUp();
  map.maxEntries = 16;
  for (let at = 0; at < 15; at++) {
    ipcache.requireSpareSpace(`10.222.0.${at}`);
    ipcache.addRemote(`10.222.0.${at}`, REMOTE);
  }
  ipcache.requireSpareSpace('10.222.0.1');
  assert.throws(() => ipcache.requireSpareSpace('10.222.0.99'), { name: 'MapFullError' });
});

test('listeners learn only of updates of the addresses that they follow', () => {
  const { ipcache } = setUp();
  const events: string[] = [];
  ipcache.onHost.add(() => void events.push('host'));
  ipcache.onNodes.add(() => void events.push('nodes'));
  for (const sources of [{ host: [] }, { cluster: [] }, { nodes: [] }]) ipcache.update(sources);
  assert.deepEqual(events, ['host', 'nodes']);
});

test('a service that is removed and added again is in the map again', () => {
  const { ipcache, at } = setUp();
  ipcache.addService('10.210.0.254');
  ipcache.remove('10.210.0.254');
  ipcache.addService('10.210.0.254');
  assert.equal(at('10.210.0.254/32')?.flags, SERVICE);
});

test('the removal of a service or of an unknown name does not compute all entries again', (t) => {
  const { ipcache } = setUp();
  ipcache.update({ host: ['192.0.2.1'], nodes: [{ address: '192.0.2.2', host: '192.0.2.2' }] });
  ipcache.addService('10.210.0.254');
  const update = t.mock.method(ipcache, 'update');
  ipcache.remove('10.210.0.254');
  ipcache.removeSingle(['198.51.100.1']);
  assert.equal(update.mock.callCount(), 0);
});
