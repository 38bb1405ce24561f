/** What the datapath and IPAM get to know about networks. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { fakeHost } from './host.test-support.ts';

test('each subnet has the options of its network and family, and only the first has the gateway', async () => {
  const host = fakeHost();
  const options = { isSpanned: true, isRouted: true } as const;
  await host.network('plain', {}, { pool: '10.9.0.0/24' });
  await host.network('wide', { ...options, gatewayModes: { 6: 'routed' } }, { pool6: 'fd00::/64' });
  assert.equal(await host.networks.extend('wide', '10.210.0.128/25'), false);
  assert.equal(await host.networks.extend('wide', '10.210.7.0/24'), true);
  assert.deepEqual(host.networks.subnets(), [
    { cidr: '10.9.0.0/24', gateway: '10.9.0.1' },
    { cidr: '10.210.0.0/24', gateway: '10.210.0.1', ...options },
    { cidr: '10.210.7.0/24', ...options },
    { cidr: 'fd00::/64', gateway: 'fd00::1', ...options, outside: { mode: 'routed' } },
  ]);
});

test('the subnets of a network with a link-local gateway are not listed', async () => {
  const host = fakeHost();
  await host.network('old', {}, { pool: '10.9.0.0/16', gateway: '169.254.1.1' });
  await host.network('new', {}, { pool6: 'fd00::/64' });
  assert.deepEqual(
    host.networks.subnets().map(({ cidr }) => cidr),
    ['10.210.0.0/24', 'fd00::/64'],
  );
});

test('the datapath gets only the gateways and options that a network has', async () => {
  const { networks } = fakeHost();
  const options = { isolation: 'network', ports: 'publish' } as const;
  const more = { mtu: 1400, isSpanned: true, isMesh: true } as const;
  const common = { internal: false, pools: [] };
  const four = await networks.create({ ...common, id: '4', options, gateways: { ipv4: '10.9.0.1' } });
  const gateways = { ipv6: 'fd00::1' };
  const six = await networks.create({ ...common, id: '6', options: { ...options, ...more }, gateways });
  assert.deepEqual(['gateway6' in four, 'gateway4' in six], [false, false]);
  assert.deepEqual(networks.spec('4'), { id: '4', name: '4', internal: false, gateway4: '10.9.0.1' });
  assert.deepEqual(networks.spec('6'), { id: '6', name: '6', internal: false, gateway6: 'fd00::1', ...more });
});

test('the age of a network counts from its creation, and is 0 after its removal', async () => {
  const host = fakeHost();
  await host.network('n');
  host.pass(500);
  assert.equal(host.networks.ageMs('n'), 500);
  await host.networks.remove('n');
  assert.equal(host.networks.ageMs('n'), 0);
});
