import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Presets } from '../../policy/index.ts';
import {
  asksForMesh,
  asksForSpan,
  checkedNetworkOptions,
  networkSpan,
  parseNetworkOptions,
  requireConditions,
} from './network-options.ts';
import type { NetworkOptions } from './requests.ts';

const DOCKER = 'com.docker.network';
const BRIDGE = `${DOCKER}.bridge`;
const DEFAULTS = { isolation: 'network', ports: 'publish' };

const VALID: [Record<string, string>, Partial<NetworkOptions>][] = [
  [{ 'weir.isolation': 'none' }, { isolation: 'none' }],
  [{ 'weir.ports': 'ignore' }, { ports: 'ignore' }],
  [{ 'weir.mtu': '576' }, { mtu: 576 }],
  [{ 'weir.mtu': '65535', [`${DOCKER}.driver.mtu`]: '65535' }, { mtu: 65_535 }],
  [{ [`${DOCKER}.driver.mtu`]: '1400' }, { mtu: 1400 }],
  [{ [`${DOCKER}.driver.mtu`]: '0' }, {}],
  [{ 'weir.span': 'host' }, {}],
  [{ 'weir.span': 'cluster' }, { isSpanned: true }],
  [{ 'weir.span': 'mesh' }, { isSpanned: true, isMesh: true }],
  [{ 'weir.ingress': 'web:80', 'weir.egress': 'none' }, { policy: { ingress: 'web:80', egress: 'none' } }],
  [{ [`${BRIDGE}.host_binding_ipv4`]: '127.0.0.1' }, { hostBinding: '127.0.0.1' }],
  [{ [`${BRIDGE}.host_binding_ipv4`]: '0.0.0.0' }, {}],
  [
    { [`${DOCKER}.host_ipv4`]: '192.0.2.1', [`${DOCKER}.host_ipv6`]: 'fd00::1' },
    { hostAddresses: { 4: '192.0.2.1', 6: 'fd00::1' } },
  ],
  [
    { [`${BRIDGE}.gateway_mode_ipv4`]: 'nat', [`${BRIDGE}.gateway_mode_ipv6`]: 'routed' },
    { gatewayModes: { 6: 'routed' } },
  ],
  [{ [`${BRIDGE}.trusted_host_interfaces`]: 'eth1::wg0:eth1' }, { trustedDevices: ['eth1', 'wg0'] }],
  [{ [`${BRIDGE}.trusted_host_interfaces`]: 'a:b:c:d:e:f:g:h' }, { trustedDevices: 'abcdefgh'.split('') }],
  [{ [`${BRIDGE}.trusted_host_interfaces`]: '' }, {}],
  [{ [`${BRIDGE}.enable_icc`]: 'false', [`${BRIDGE}.enable_ip_masquerade`]: '1' }, { isClosed: true }],
  [{ [`${BRIDGE}.enable_icc`]: 'True', [`${BRIDGE}.enable_ip_masquerade`]: 'F' }, { isRouted: true }],
  [{ [`${BRIDGE}.name`]: 'br0', parent: 'eth0' }, { ignored: [`${BRIDGE}.name=br0`, 'parent=eth0'] }],
];

const INVALID: Record<string, unknown>[] = [
  ...['575', '65536', '0', '1e3', '01400', 1400].map((mtu) => ({ 'weir.mtu': mtu })),
  { 'weir.mtu': '1400', [`${DOCKER}.driver.mtu`]: '1500' },
  { 'weir.isolation': 'off' },
  { 'weir.span': 'all' },
  { 'weir.ports': 'refuse' },
  { parent: true },
  { [`${BRIDGE}.host_binding_ipv4`]: 'localhost' },
  ...['eth0', 'fd00::1'].map((address) => ({ [`${DOCKER}.host_ipv4`]: address })),
  ...['192.0.2.1', '::ffff:192.0.2.1'].map((address) => ({ [`${DOCKER}.host_ipv6`]: address })),
  { [`${BRIDGE}.gateway_mode_ipv4`]: 'open' },
  ...['a:b:c:d:e:f:g:h:i', 'eth1:a b', 'x'.repeat(16)].map((devices) => ({
    [`${BRIDGE}.trusted_host_interfaces`]: devices,
  })),
  { [`${BRIDGE}.enable_icc`]: 'no' },
  { [`${BRIDGE}.enable_icc`]: 'false', 'weir.isolation': 'none' },
];

test('each network option sets its own field and no other', () => {
  for (const [given, expected] of VALID)
    assert.deepEqual(parseNetworkOptions(given), { ...DEFAULTS, ...expected }, JSON.stringify(given));
});

test('a wrong value of a network option is refused, and so is an unknown option of weir', () => {
  for (const given of INVALID)
    assert.throws(() => parseNetworkOptions(given), { code: 'OPTION_INVALID' }, JSON.stringify(given));
  assert.throws(() => parseNetworkOptions({ 'Weir.MTU': '1400' }), { code: 'OPTION_UNKNOWN' });
  assert.throws(() => parseNetworkOptions({ 'weir.egress': 'db:http:x' }), { code: 'POLICY_LABEL_INVALID' });
});

test('only a network with IPv6 needs an MTU of 1280', () => {
  const mtuOf = (given: Record<string, string>, hasIpv6: boolean): unknown =>
    checkedNetworkOptions(given, { hasIpv6, internal: false }).mtu;
  assert.throws(() => mtuOf({ 'weir.mtu': '1279' }, true), { hint: /1280 or more/ });
  assert.deepEqual(
    [mtuOf({ 'weir.mtu': '1279' }, false), mtuOf({ 'weir.mtu': '1280' }, true), mtuOf({}, true)],
    [1279, 1280, undefined],
  );
});

test('only an internal network can have the gateway mode isolated', () => {
  for (const family of [4, 6]) {
    const given = { [`${BRIDGE}.gateway_mode_ipv${family}`]: 'isolated' };
    const modesOf = (internal: boolean): unknown =>
      checkedNetworkOptions(given, { hasIpv6: true, internal }).gatewayModes;
    assert.throws(() => modesOf(false), { message: new RegExp(`ipv${family}`), hint: 'add --internal' });
    assert.deepEqual(modesOf(true), { [family]: 'isolated' });
  }
});

test('only a host of a cluster can have a network that spans hosts', async () => {
  for (const [span, hint] of [
    ['cluster', /join`, see/],
    ['mesh', /then `weir mesh init`/],
  ] as const) {
    const options = parseNetworkOptions({ 'weir.span': span });
    const message = `weir.span=${span}: this host belongs to no cluster`;
    await assert.rejects(requireConditions(options, {}), { code: 'NO_CLUSTER', message, hint });
    await requireConditions(options, { isClustered: true });
  }
  await requireConditions(parseNetworkOptions({}), {});
});

test('the rules of a network may contain only presets that the host has', async () => {
  const presets = async (): Promise<Presets> =>
    new Presets([{ name: 'npm', path: 'npm.txt', text: 'a.test' }]);
  await requireConditions(parseNetworkOptions({ 'weir.egress': '@npm' }), { presets });
  await assert.rejects(requireConditions(parseNetworkOptions({ 'weir.egress': '@pypi' }), { presets }), {
    message: /@pypi is unknown/,
  });
});

test('the span of a network is the same before and after parsing its options', () => {
  const found = ['host', 'cluster', 'mesh'].map((span) => {
    const given = { 'weir.span': span };
    return [networkSpan(parseNetworkOptions(given)), asksForSpan(given), asksForMesh(given)];
  });
  assert.deepEqual(found, [
    ['host', false, false],
    ['cluster', true, false],
    ['mesh', true, true],
  ]);
});
