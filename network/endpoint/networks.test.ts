import assert from 'node:assert/strict';
import { test } from 'node:test';
import { fakeHost } from './host.test-support.ts';
import { namesNetwork, Networks, usedSubnets } from './networks.ts';

test('each network has its own network group, starting at 2; networks with isolation=none share group 1', async () => {
  const host = fakeHost();
  await Promise.all([
    host.network('a'),
    host.network('b'),
    host.network('c', { isolation: 'none' }),
    host.network('d', { isolation: 'none' }),
  ]);
  const groups = ['a', 'b', 'c', 'd'].map((id) => host.networks.get(id).group);
  assert.deepEqual(groups, [2, 3, 1, 1]);
});

test('extending a network with a subnet is durable', async () => {
  const host = fakeHost();
  await host.network('a', {}, { pool: '10.210.1.0/24' });
  assert.equal(await host.networks.extend('a', '10.210.1.0/25'), false);
  host.records.failing = true;
  await assert.rejects(host.networks.extend('a', '10.210.7.0/24'), /disk full/);
  host.records.failing = false;
  assert.deepEqual(host.networks.get('a').pools, ['10.210.1.0/24']);
  assert.equal(await host.networks.extend('a', '10.210.7.0/24'), true);
  const again = new Networks({ records: host.records, now: () => 0 });
  await again.load();
  assert.deepEqual(again.subnets(), [
    { cidr: '10.210.1.0/24', gateway: '10.210.1.1' },
    { cidr: '10.210.7.0/24' },
  ]);
});

test('a name that could not be stored is set by the next call', async () => {
  const host = fakeHost();
  await host.network('a');
  host.records.failing = true;
  await assert.rejects(host.networks.setName('a', 'app'), /disk full/);
  assert.equal(host.networks.get('a').name, undefined);
  host.records.failing = false;
  assert.deepEqual(await host.networks.setName('a', 'app'), ['a']);
});

test('a network is the same after a restart', async () => {
  const host = fakeHost();
  await host.network('a', { mtu: 1400 }, { internal: true, gateway: '10.210.0.1' });
  await host.networks.setName('a', 'app-net');
  const again = new Networks({ records: host.records, now: () => 0 });
  await again.load();
  assert.deepEqual(again.list(), host.networks.list());
  const spec = { id: 'a', name: 'app-net', internal: true, gateway4: '10.210.0.1', mtu: 1400 };
  assert.deepEqual(again.spec('a'), spec);
});

test('creating a network again changes nothing, also concurrently', async () => {
  const host = fakeHost();
  await Promise.all([host.network('a'), host.network('a', { isolation: 'none' })]);
  assert.equal(host.networks.list().length, 1);
  assert.equal(host.networks.get('a').isolation, 'network');
});

test('a network whose record cannot be written does not exist and uses no network group', async () => {
  const host = fakeHost();
  host.records.failing = true;
  await assert.rejects(host.network('a'), /disk full/);
  host.records.failing = false;
  assert.equal(host.networks.find('a'), undefined);
  await host.network('b');
  assert.equal(host.networks.get('b').group, 2);
});

test('removing a network is idempotent and frees its network group', async () => {
  const host = fakeHost();
  await host.network('a');
  await host.networks.remove('a');
  await host.networks.remove('a');
  await host.network('b');
  assert.equal(host.networks.get('b').group, 2);
  assert.deepEqual([...host.records.kept.keys()], ['networks/b']);
});

test('networks with the same name share a network group, which is isolated if one of them is', async () => {
  const host = fakeHost();
  await host.network('open', { isolation: 'none' });
  await host.network('first');
  await host.network('second');
  assert.deepEqual(await host.networks.setName('first', 'app'), ['first']);
  assert.deepEqual(await host.networks.setName('second', 'app'), ['second']);
  assert.deepEqual(await host.networks.setName('second', 'app'), []);
  assert.deepEqual(await host.networks.setName('open', 'app'), ['open']);
  assert.deepEqual(
    host.networks.list().map((network) => network.group),
    [2, 2, 2],
  );
  assert.equal(host.networks.groupOf('app'), 2);
  assert.equal(host.networks.groupOf('other'), undefined);
});

test('the error for an unknown network contains its id', () => {
  assert.throws(() => fakeHost().networks.get('0123456789abcdef'), {
    code: 'NETWORK_UNKNOWN',
    message: /0123456789ab /,
  });
});

test("the cluster's subnets replace the stand-ins of a network durably, and listeners learn of each change", async () => {
  const host = fakeHost();
  let changes = 0;
  host.networks.onChange.add(() => void changes++);
  await host.network('a', {}, { pool: '10.210.1.0/24', pool6: 'fd00::/64' });
  assert.equal(changes, 1);
  await host.networks.adopt('a', { subnets: ['10.64.0.0/24'], standIns: ['10.210.1.0/24'] });
  assert.equal(changes, 2);
  const again = new Networks({ records: host.records, now: () => 0 });
  await again.load();
  assert.deepEqual(
    [undefined, 4, 6].map((family) => usedSubnets(again.get('a'), family)),
    [['fd00::/64', '10.64.0.0/24'], ['10.64.0.0/24'], ['fd00::/64']],
  );
});

test('a network is named by its name, or by at least twelve characters of its ID', () => {
  const network = { id: '0123456789abcdef', name: 'shop' };
  const texts = ['shop', '0123456789ab', network.id, '0123456789a', 'ba9876543210'];
  assert.deepEqual(
    texts.filter((text) => namesNetwork(text, network)),
    texts.slice(0, 3),
  );
});
