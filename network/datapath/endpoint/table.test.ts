import assert from 'node:assert/strict';
import test from 'node:test';
import { silentLog } from '../../../base/core/index.ts';
import type { Link } from '../../../base/kernel/index.ts';
import { FakeDevices } from './fake-devices.test-support.ts';
import { EndpointTable } from './table.ts';
import type { EndpointSpec, Owner } from './endpoint.ts';
import { fakeMaps } from '../fake-maps.test-support.ts';
import type { FakeMaps } from '../fake-maps.test-support.ts';

class Rig {
  readonly fake: FakeMaps;
  readonly devices: FakeDevices;
  readonly table: EndpointTable;

  constructor(fake = fakeMaps(), devices = new FakeDevices()) {
    this.fake = fake;
    this.devices = devices;
    this.table = new EndpointTable({
      devices,
      ports: Object.assign(new FakeDevices(), { exists: () => true }),
      maps: fake.maps,
      mtu: () => 1450,
      log: silentLog,
    });
  }

  /** Returns the endpoints in the maps, by address and by device. */
  get known(): Record<'endpoint' | 'device', string[]> {
    const { maps } = this.fake;
    return {
      endpoint: [...maps.endpoint.entries()].map(
        ([address, { id, identity, container }]) => `${address} ${id} ${identity} ${container}`,
      ),
      device: [...maps.device.entries()].map(
        ([ifindex, { ip4, endpoint }]) => `${ifindex} ${ip4} ${endpoint.identity} ${endpoint.container}`,
      ),
    };
  }
}

function spec(key: string, change: Partial<EndpointSpec> = {}): EndpointSpec {
  return {
    key,
    network: { gateway4: '169.254.1.1' },
    ipv4: `10.210.0.${key.charCodeAt(0) - 90}`,
    mac: '02:42:0a:d2:00:07',
    ...change,
  };
}

function owner(containerId: string, identity = 300): Owner {
  return {
    containerId,
    containerName: containerId,
    identity,
    labels: [],
    network: 2,
    groups: [2],
    noWorld: false,
  };
}

test('an endpoint with IPv6 has an MTU of at least 1280', async () => {
  const { table } = new Rig();
  const network = { gateway4: '169.254.1.1', mtu: 1230 };
  await table.create(spec('a', { network }));
  await table.create(spec('b', { network, ipv6: 'fd00::8' }));
  assert.deepEqual(
    table.list().map(({ mtu }) => mtu),
    [1230, 1280],
  );
});

test('an endpoint has no owner and its device is down until it is activated', async () => {
  const { table, devices, fake } = new Rig();
  const names = { endpointId: 1, hostInterface: 'weir1', containerInterface: 'weir1c' };
  const made = await table.create(spec('a'));
  assert.deepEqual({ ...names, ...made }, made);
  assert.deepEqual(devices.done(), ['create weir1 weir1c 1450', 'attach weir1']);
  assert.equal(fake.maps.endpoint.get('10.210.0.7'), undefined);
  assert.deepEqual(fake.maps.device.get(101)?.endpoint.identity, 0);
  let atOpening: unknown;
  devices.open = () => (atOpening = fake.maps.endpoint.get('10.210.0.7'));
  table.activate('a', { ...owner('x'), noWorld: true });
  assert.deepEqual(atOpening, {
    ...{ ifindex: 101, identity: 300, container: 1, id: 1, flags: 1, mac: '02:42:0a:d2:00:07' },
    gatewayMac: devices.links.get('weir1')?.mac,
    network: 2,
    groups: [2, 0, 0, 0, 0, 0, 0, 0],
  });
  assert.deepEqual(fake.maps.device.get(101)?.endpoint, atOpening);
});

test('create is idempotent, and activating again changes the owner', async () => {
  const { table, devices } = new Rig();
  const first = await table.create(spec('a'));
  assert.equal(await table.create(spec('a')), first);
  assert.deepEqual(devices.done(), ['create weir1 weir1c 1450', 'attach weir1', 'attach weir1']);
  table.activate('a', owner('x'));
  table.activate('a', owner('x', 301));
  assert.equal(table.hasIdentity(300), false);
  assert.equal(table.hasIdentity(301), true);
});

test('uses the MTU of the network', async () => {
  const { table, devices } = new Rig();
  await table.create(spec('a', { network: { mtu: 1300 } }));
  assert.equal(devices.done()[0], 'create weir1 weir1c 1300');
});

test('activating an unknown endpoint is a bug', () => {
  assert.throws(() => new Rig().table.activate('a', owner('x')), { code: 'BUG' });
});

test('remove drops all traffic at once, then deletes the device and frees the number', async () => {
  const rig = new Rig();
  const { table, devices } = rig;
  await table.create(spec('a'));
  table.activate('a', owner('x'));
  devices.done();
  assert.deepEqual(table.remove('a')?.addresses, ['10.210.0.7']);
  assert.deepEqual(rig.known, { endpoint: [], device: [] });
  assert.deepEqual(devices.done(), ['shut weir1 10.210.0.7']);
  assert.equal(table.remove('a'), undefined);
  let isSettled = false;
  const settled = table.settled().then(() => (isSettled = true));
  await table.create(spec('b'));
  assert.equal(isSettled, false);
  devices.finish();
  await settled;
  assert.deepEqual(devices.done(), ['create weir2 weir2c 1450', 'attach weir2', 'delete weir1']);
});

test('removing an endpoint keeps the entry of its address if another endpoint has it now', async () => {
  const rig = new Rig();
  await rig.table.create(spec('a'));
  rig.table.activate('a', owner('x'));
  await rig.table.create(spec('b', { ipv4: '10.210.0.7' }));
  rig.table.activate('b', owner('y', 301));
  rig.table.remove('a');
  assert.deepEqual(rig.known, { endpoint: ['10.210.0.7 2 301 2'], device: ['102 10.210.0.7 301 2'] });
});

test('a failed create leaves nothing behind', async () => {
  for (const failing of ['create', 'attach']) {
    const rig = new Rig();
    rig.devices.failing = failing;
    const attempt = assert.rejects(rig.table.create(spec('a')), /cannot/);
    setImmediate(() => rig.devices.finish());
    await attempt;
    assert.deepEqual(rig.known, { endpoint: [], device: [] });
    assert.deepEqual([...rig.devices.links], []);
    assert.deepEqual(rig.table.list(), []);
    rig.devices.failing = '';
    assert.equal((await rig.table.create(spec('a'))).endpointId, 2);
  }
});

test('logs a device that cannot be deleted, and does not throw', async () => {
  const { table, devices } = new Rig();
  await table.create(spec('a'));
  devices.failing = 'delete';
  table.remove('a');
  devices.finish();
  await table.settled();
  assert.deepEqual(table.list(), []);
});

test('numbers wrap around and skip those in use', async () => {
  const rig = new Rig();
  rig.fake.maps.device.set(1, {
    ip4: '10.210.0.200',
    ...{ ip6: '::', gateway4: '0.0.0.0', gateway6: '::' },
    endpoint: { ...NO_OWNER, id: 0xffff - 1 },
    next: 0,
  });
  const { table, devices } = new Rig(rig.fake);
  devices.links.set('weir1', { ...LINK, name: 'weir1' });
  const ids = [];
  for (const key of ['a', 'b', 'c']) ids.push((await table.create(spec(key))).endpointId);
  assert.deepEqual(ids, [0xffff, 2, 3], 'the last number before a restart is not reused');
});

const LINK: Link = {
  index: 9,
  name: '',
  mac: '',
  mtu: 1500,
  up: true,
  carrier: true,
  loopback: false,
  framed: true,
};
const NO_OWNER = {
  ...{ ifindex: 1, identity: 300, container: 1, id: 1, flags: 0 },
  ...{ mac: '02:00:00:00:00:01', gatewayMac: '02:00:00:00:00:02', network: 0, groups: [] },
};

test('refuses more than 4000 endpoints', async () => {
  const { table } = new Rig();
  for (let index = 0; index < 4000; index++) await table.create(spec(`${index}`, { ipv4: '10.210.9.9' }));
  await assert.rejects(table.create(spec('a')), { code: 'TOO_MANY_ENDPOINTS' });
});

test('after a restart an endpoint is unchanged until it is activated again', async () => {
  const before = new Rig();
  const { endpointId } = await before.table.create(spec('a'));
  before.table.activate('a', owner('x'));
  const asItWas = before.known;
  const { table, devices, fake } = new Rig(before.fake, before.devices);
  devices.done();
  fake.raw('weir_device').onWrite = fake.raw('weir_endpoint').onWrite = () => assert.fail('written');
  await table.create(spec('a', { endpointId }));
  assert.deepEqual(devices.done(), ['attach weir1']);
  assert.deepEqual(new Rig(fake).known, asItWas);
  fake.raw('weir_device').onWrite = fake.raw('weir_endpoint').onWrite = () => {};
  table.activate('a', owner('x', 301));
  assert.equal(fake.maps.endpoint.get('10.210.0.7')?.identity, 301);
});

test('after a restart two containers never share a number', async () => {
  const before = new Rig();
  for (const key of ['a', 'b', 'c']) await before.table.create(spec(key));
  before.table.activate('a', owner('x'));
  before.table.activate('b', owner('y'));
  before.table.activate('c', owner('x'));
  const { table, fake } = new Rig(before.fake, before.devices);
  const check = (): void => {
    const numbers = new Map<number, string>();
    for (const [address, { container }] of fake.maps.endpoint.entries()) {
      const name = address.endsWith('.8') ? 'y' : 'x';
      assert.equal(numbers.get(container) ?? name, name);
      numbers.set(container, name);
    }
    assert.equal(numbers.size, 2, 'a container with two endpoints keeps one number');
  };
  fake.raw('weir_device').onStep = fake.raw('weir_endpoint').onStep = check;
  for (const [index, key] of ['a', 'b', 'c'].entries())
    await table.create(spec(key, { endpointId: index + 1 }));
  for (const [key, container] of Object.entries({ b: 'y', a: 'x', c: 'x' }))
    table.activate(key, owner(container));
  check();
});

test('rewrites the entry of a restored device if its address has changed', async () => {
  const before = new Rig();
  await before.table.create(spec('a'));
  before.table.activate('a', owner('x'));
  const { table, fake } = new Rig(before.fake, before.devices);
  await table.create(spec('b', { endpointId: 1 }));
  assert.equal(fake.maps.device.get(101)?.ip4, '10.210.0.8');
  assert.equal(fake.maps.device.get(101)?.endpoint.identity, 0);
});

test('creates an endpoint again if its device is missing or its number is unknown', async () => {
  const { table, devices } = new Rig();
  devices.links.set('weir7', { ...LINK, name: 'weir7', kind: 'dummy' });
  devices.find = (name) => (name === 'weir7' ? undefined : devices.links.get(name));
  assert.equal((await table.create(spec('a', { endpointId: 7 }))).endpointId, 1);
  assert.equal((await table.create(spec('b', { endpointId: 99 }))).endpointId, 2);
});

test('a sweep keeps devices and entries of known endpoints', async () => {
  const before = new Rig();
  for (const key of ['a', 'b', 'c']) {
    await before.table.create(spec(key));
    before.table.activate(key, owner(key));
  }
  const { table, devices } = new Rig(before.fake, before.devices);
  await table.create(spec('b', { endpointId: 2 }));
  devices.done();
  await table.sweep();
  assert.deepEqual(devices.done(), ['sweep but 102 weir2']);
  assert.deepEqual(new Rig(before.fake).known, {
    endpoint: ['10.210.0.8 2 300 2'],
    device: ['102 10.210.0.8 300 2'],
  });
});

test('repairs only active endpoints', async () => {
  const { table, devices } = new Rig();
  for (const key of ['a', 'b']) await table.create(spec(key));
  table.activate('b', owner('y'));
  devices.done();
  await table.repair();
  assert.deepEqual(devices.done(), ['repair 10.210.0.8']);
  table.repairDevices(new Set(['weir99']));
  table.repairDevices(new Set(table.list().map(({ hostInterface }) => hostInterface)));
  assert.deepEqual(devices.done(), ['repair 10.210.0.8']);
});

const DUAL = {
  ipv6: 'fd00:210::7',
  network: { gateway4: '169.254.1.1', gateway6: 'fe80::1' },
};

test('a dual-stack endpoint has an entry for each address, and both gateways', async () => {
  const rig = new Rig();
  const { table, devices, fake } = rig;
  await table.create(spec('a', DUAL));
  table.activate('a', owner('x'));
  const own = fake.maps.device.get(101);
  assert.deepEqual(
    [own?.ip4, own?.ip6, own?.gateway4, own?.gateway6],
    ['10.210.0.7', 'fd00:210::7', '169.254.1.1', 'fe80::1'],
  );
  assert.deepEqual(rig.known.endpoint, ['10.210.0.7 1 300 1', 'fd00:210::7 1 300 1']);
  assert.deepEqual(devices.done().at(-1), 'open 101 10.210.0.7 fd00:210::7');
  await table.create(spec('b', { ipv6: 'fd00:210::7' }));
  table.activate('b', owner('y', 301));
  table.remove('a');
  assert.deepEqual(rig.known.endpoint, ['fd00:210::7 2 301 2', '10.210.0.8 2 301 2']);
  assert.deepEqual(devices.done().at(-1), 'shut weir1 10.210.0.7 fd00:210::7');
});

test('an endpoint with only IPv6 has no IPv4 entry, and a sweep keeps its IPv6 entry', async () => {
  const rig = new Rig();
  const { ipv4: _none, ...six } = spec('a', DUAL);
  await rig.table.create(six);
  rig.table.activate('a', owner('x'));
  assert.deepEqual(rig.known, { endpoint: ['fd00:210::7 1 300 1'], device: ['101 0.0.0.0 300 1'] });
  await rig.table.sweep();
  assert.deepEqual(rig.known.endpoint, ['fd00:210::7 1 300 1']);
});

test('rewrites the entry of a restored device if its IPv6 address has changed', async () => {
  const before = new Rig();
  const { endpointId } = await before.table.create(spec('a', DUAL));
  before.table.activate('a', owner('x'));
  const { table, fake } = new Rig(before.fake, before.devices);
  await table.create(spec('a', { ...DUAL, ipv6: 'fd00:210::8', endpointId }));
  assert.equal(fake.maps.device.get(101)?.ip6, 'fd00:210::8');
  assert.equal(fake.maps.device.get(101)?.endpoint.identity, 0);
});

test('reads and writes the map of rings only when the first member of a network changes', async (context) => {
  const { table, fake } = new Rig();
  const replace = context.mock.method(fake.maps.rings, 'replace');
  const network = { id: 'app', gateway4: '10.210.0.1' };
  for (const key of ['a', 'b', 'c']) {
    await table.create(spec(key, { network }));
    table.activate(key, owner(key));
  }
  table.remove('c');
  assert.equal(replace.mock.callCount(), 1);
  table.remove('a');
  assert.equal(fake.maps.rings.get('10.210.0.1'), table.get('b')?.ifindex);
});

test('the life of an endpoint lists no other one, and its identities and addresses end with it', async (context) => {
  const { table, devices } = new Rig();
  await table.create(spec('a'));
  table.activate('a', owner('a', 301));
  const list = context.mock.method(table, 'list');
  const { hostInterface } = await table.create(spec('b'));
  const inUse = (): boolean[] => [
    ...[300, 301, 302].map((id) => table.hasIdentity(id)),
    table.hasAddress('10.210.0.8'),
  ];
  table.activate('b', owner('b', 301));
  table.activate('b', { ...owner('b'), former: { identity: 302, labels: [] } });
  assert.deepEqual(inUse(), [true, true, true, true]);
  table.repairDevices(new Set([hostInterface, 'eth0']));
  assert.equal(devices.done().at(-1), 'repair 10.210.0.8');
  table.remove('b');
  table.repairDevices(new Set([hostInterface]));
  assert.doesNotMatch(devices.done().join(), /repair/);
  assert.deepEqual([inUse(), list.mock.callCount()], [[false, true, false, false], 0]);
});
