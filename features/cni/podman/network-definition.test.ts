import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Network } from '../../../network/endpoint/index.ts';
import { Field } from '../protocol/fields.ts';
import { contradiction } from './networks.ts';
import { toPodmanDefinition, toNetworkSpec } from './network-definition.ts';

const ranged = (start_ip: string, end_ip: string): object => ({
  subnets: [{ subnet: '10.9.0.0/24', gateway: '10.9.0.9', lease_range: { start_ip, end_ip } }],
});

test('the definition that Podman stores has no subnets, but gives the same settings', () => {
  const given = new Field({ name: 'shop', options: { mtu: '1400' }, ...ranged('10.9.0.129', '10.9.0.255') });
  const stored = Field.parse(JSON.stringify(toPodmanDefinition(given, false)));
  assert.equal(stored.get('subnets').value, undefined);
  assert.deepEqual(toNetworkSpec(stored), toNetworkSpec(given));
  assert.deepEqual(toNetworkSpec(stored).IPAM.Config, [
    { Subnet: '10.9.0.0/24', Gateway: '10.9.0.9', IPRange: '10.9.0.128/25' },
  ]);
  assert.deepEqual(toNetworkSpec(stored).Options, { 'com.docker.network.driver.mtu': '1400' });
});

test("settings of Podman's networks that would have no effect are refused", () => {
  for (const setting of [
    ranged('10.9.0.10', '10.9.0.20'),
    { options: { no_default_route: '1' } },
    { routes: [{ destination: '10.0.0.0/8' }] },
    { network_interface: 'br0' },
    { ipam_options: { driver: 'dhcp' } },
  ])
    assert.throws(() => toNetworkSpec(new Field(setting)), { code: 'CNI_UNSUPPORTED' });
});

test('Podman shares a network only if it has each option that is given', () => {
  const network: Network = {
    id: 'n',
    group: 1,
    isolation: 'none',
    internal: false,
    pools: ['10.9.0.0/24'],
    ports: 'publish',
    isSpanned: true,
    policy: { ingress: 'none', egress: 'db' },
  };
  const lacks = (name: string, value: string): string | undefined =>
    contradiction(toNetworkSpec(new Field({ options: { [name]: value } })), network, []);
  assert.equal(lacks('weir.egress', 'db'), undefined);
  assert.equal(lacks('weir.span', 'cluster'), undefined);
  for (const [name, value] of [
    ['weir.egress', 'none'],
    ['weir.span', 'host'],
    ['weir.isolation', 'network'],
    ['weir.ports', 'ignore'],
    ['com.docker.network.bridge.enable_icc', 'false'],
  ] as const)
    assert.equal(lacks(name, value), `-o ${name}=${value}`);
});
