import assert from 'node:assert/strict';
import test from 'node:test';
import { appHost, fakeHost, joinBridge, restarted } from './host.test-support.ts';

test('a container on a bridge and an internal weir network has one identity, and the isolation of each', async () => {
  const host = await appHost({ internal: true });
  await host.run('web-db', 'n-db', '10.210.0.5', '/ns/web');
  const routes = host.routing.list();
  assert.deepEqual((await joinBridge(host, 1)).routing, []);
  assert.deepEqual(host.routing.list(), routes);
  const [own, bridged] = ['web-db', 'web-b1'].map((key) => host.datapath.owners.get(key));
  assert.ok(own && bridged);
  assert.equal(own.identity, bridged.identity);
  assert.deepEqual(
    [own.groups, own.noWorld, own.isMultihomed],
    [[host.networks.groupOf('db')], true, undefined],
  );
  assert.deepEqual([bridged.groups, bridged.noWorld], [[host.networks.groupOf('b1')], false]);
  assert.deepEqual([...new Set(host.addressOwners)], ['10.210.0.5 web']);
});

test('25 bridges do not count towards the eight weir networks of a container, and survive a restart', async () => {
  const host = fakeHost();
  const join = async (at: number): Promise<unknown> => {
    await host.network(`n${at}`, {}, { pool: `10.210.${at}.0/24` });
    host.runtime.addEndpoint(`e${at}`, `n${at}`, 'web');
    return host.run(`e${at}`, `n${at}`, `10.210.${at}.5`, '/ns/web');
  };
  for (let at = 0; at < 24; at++) await joinBridge(host, at);
  for (let at = 0; at < 8; at++) await join(at);
  await joinBridge(host, 24);
  const { datapath } = await restarted(host);
  assert.equal(datapath.owners.size, 33);
  for (const [key, { groups }] of datapath.owners) assert.equal(groups.length, key.startsWith('e') ? 8 : 1);
  await assert.rejects(join(8), /8|eight/);
});

test('a bridge and a weir network cannot have the same name, whichever comes first', async () => {
  const { networks } = await appHost();
  const bridge = { id: 'b', internal: false, pools: [] };
  await assert.rejects(networks.addBridge({ ...bridge, name: 'app' }), { code: 'NETWORK_EXISTS' });
  await networks.addBridge({ ...bridge, name: 'shop' });
  const own = { name: 'shop', runtime: 'weir', spec: {} as never };
  const options = { isolation: 'network', ports: 'publish' } as const;
  await assert.rejects(networks.create({ ...bridge, id: 'n', gateways: {}, options, own }), {
    code: 'NETWORK_EXISTS',
  });
});

test('the rules of a bridge survive a restart, and a bridge of the same name cannot have others', async () => {
  const host = fakeHost();
  const bridge = { id: 'b', name: 'shop', internal: false, pools: [], policy: { egress: 'world' } };
  await host.networks.addBridge(bridge);
  const { networks } = await restarted(host);
  assert.deepEqual(networks.policyOf('shop'), bridge.policy);
  await assert.rejects(networks.addBridge({ ...bridge, id: 'c', policy: { egress: 'none' } }), /other rules/);
});

const SHOP = { id: 'b', name: 'shop', internal: false, pools: [], policy: { egress: 'world' } };

test('a bridge is added once, beside one of its name with the same rules and others with any', async () => {
  const { networks } = fakeHost();
  await networks.addBridge(SHOP);
  const first = structuredClone(networks.bridges());
  await networks.addBridge(SHOP);
  assert.deepEqual(networks.bridges(), first);
  await networks.addBridge({ ...SHOP, id: 'c' });
  await networks.addBridge({ ...SHOP, id: 'd', name: 'other', policy: { egress: 'none' } });
  assert.equal(networks.bridges().length, 3);
});

test('a bridge that is removed, or could not be stored, is unknown before and after a restart', async () => {
  const host = fakeHost();
  await host.networks.addBridge(SHOP);
  await host.networks.removeBridge(SHOP.id);
  host.records.failing = true;
  await assert.rejects(host.networks.addBridge({ ...SHOP, id: 'c' }), /disk full/);
  assert.deepEqual([host.networks.bridges(), (await restarted(host)).networks.bridges()], [[], []]);
});

test("a port of a bridge is closed to the world only while all of its container's networks are internal", async () => {
  const host = await appHost();
  await host.networks.addBridge({ id: 'b1', name: 'b1', internal: true, pools: [] });
  await joinBridge(host, 1);
  assert.equal(host.datapath.owners.get('web-b1')?.noWorld, true);
  await host.run('web-app', 'n-app', '10.210.0.5', '/ns/web');
  assert.equal(host.datapath.owners.get('web-b1')?.noWorld, false);
});

test('an endpoint on a bridge shows its port, and weir does not change its routes', async (context) => {
  const host = fakeHost();
  const useLocalMtu = context.mock.method(host.routing, 'useLocalMtu');
  await joinBridge(host, 1);
  host.endpoints.completeRoutes();
  assert.deepEqual([host.endpoints.list()[0]?.port?.name, useLocalMtu.mock.callCount()], ['veth1', 0]);
});
