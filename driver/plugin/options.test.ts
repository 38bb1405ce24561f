import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parseNetworkOptions } from '../../network/endpoint/index.ts';
import { checkEndpointOptions } from './options.ts';

const good: { name: string; given: Record<string, string>; expected: object }[] = [
  { name: 'defaults', given: {}, expected: { isolation: 'network', ports: 'publish' } },
  {
    name: 'isolation',
    given: { 'weir.isolation': 'none' },
    expected: { isolation: 'none', ports: 'publish' },
  },
  { name: 'ports', given: { 'weir.ports': 'ignore' }, expected: { isolation: 'network', ports: 'ignore' } },
  {
    name: 'mtu',
    given: { 'weir.mtu': '1400' },
    expected: { isolation: 'network', ports: 'publish', mtu: 1400 },
  },
  {
    name: "Docker's own key for the mtu",
    given: { 'com.docker.network.driver.mtu': '9000' },
    expected: { isolation: 'network', ports: 'publish', mtu: 9000 },
  },
  {
    name: "defaults of Docker's bridge",
    given: {
      'com.docker.network.driver.mtu': '0',
      'com.docker.network.bridge.enable_icc': 'true',
      'com.docker.network.bridge.host_binding_ipv4': '0.0.0.0',
    },
    expected: { isolation: 'network', ports: 'publish' },
  },
  {
    name: 'host binding, ICC and masquerading of a bridge',
    given: {
      'com.docker.network.bridge.enable_icc': 'F',
      'com.docker.network.bridge.enable_ip_masquerade': 'false',
      'com.docker.network.bridge.host_binding_ipv4': '127.0.0.1',
    },
    expected: {
      ...{ isolation: 'network', ports: 'publish' },
      ...{ isClosed: true, isRouted: true, hostBinding: '127.0.0.1' },
    },
  },
  {
    name: 'gateway modes, trusted devices and masquerade addresses of a bridge',
    given: {
      'com.docker.network.bridge.gateway_mode_ipv4': 'nat',
      'com.docker.network.bridge.gateway_mode_ipv6': 'routed',
      'com.docker.network.bridge.trusted_host_interfaces': 'vxlan.1:eth3',
      'com.docker.network.host_ipv4': '192.0.2.9',
    },
    expected: {
      ...{ isolation: 'network', ports: 'publish', gatewayModes: { 6: 'routed' } },
      ...{ trustedDevices: ['vxlan.1', 'eth3'], hostAddresses: { 4: '192.0.2.9' } },
    },
  },
  {
    name: 'other options are accepted and reported',
    given: { 'com.docker.network.bridge.name': 'br0', parent: 'eth9', constructor: 'x' },
    expected: {
      isolation: 'network',
      ports: 'publish',
      ignored: ['com.docker.network.bridge.name=br0', 'parent=eth9', 'constructor=x'],
    },
  },
];

for (const { name, given, expected } of good) {
  test(`network options: ${name}`, () => assert.deepEqual(parseNetworkOptions(given), expected));
}

const bad: { name: string; given: Record<string, unknown>; says: RegExp }[] = [
  {
    name: 'an unknown gateway mode',
    given: { 'com.docker.network.bridge.gateway_mode_ipv4': 'open' },
    says: /"open" is not possible/,
  },
  {
    name: 'a masquerade address of the other family',
    given: { 'com.docker.network.host_ipv4': 'fd00::1' },
    says: /"fd00::1" is not possible/,
  },
  {
    name: 'trusted devices with a space between them',
    given: { 'com.docker.network.bridge.trusted_host_interfaces': 'eth0 eth1' },
    says: /"eth0 eth1" is not possible/,
  },
  {
    name: 'an unknown weir option',
    given: { 'Weir.mode': 'x' },
    says: /unknown network option "Weir\.mode"/,
  },
  {
    name: 'a switch that is neither true nor false',
    given: { 'com.docker.network.bridge.enable_icc': 'no' },
    says: /enable_icc: "no" is not possible/,
  },
  {
    name: 'a host binding that is not an address',
    given: { 'com.docker.network.bridge.host_binding_ipv4': 'localhost' },
    says: /host_binding_ipv4: "localhost"/,
  },
  {
    name: 'isolation=none with enable_icc=false',
    given: { 'weir.isolation': 'none', 'com.docker.network.bridge.enable_icc': 'false' },
    says: /contradicts/,
  },
  {
    name: 'an unknown isolation',
    given: { 'weir.isolation': 'some' },
    says: /weir\.isolation: "some"/,
  },
  { name: 'an unknown value for ports', given: { 'weir.ports': 'refuse' }, says: /weir\.ports: "refuse"/ },
  { name: 'an empty value', given: { 'weir.ports': '' }, says: /weir\.ports: ""/ },
  { name: 'an MTU below the minimum of IPv4', given: { 'weir.mtu': '575' }, says: /weir\.mtu: "575"/ },
  { name: 'an MTU above the maximum packet size', given: { 'weir.mtu': '65536' }, says: /"65536"/ },
  { name: 'an MTU that is not a number', given: { 'weir.mtu': '1e3' }, says: /"1e3"/ },
  {
    name: 'two different MTUs',
    given: { 'weir.mtu': '1400', 'com.docker.network.driver.mtu': '1500' },
    says: /"1500"/,
  },
  { name: 'a value that is not a string', given: { 'weir.mtu': 1400 }, says: /1400/ },
];

for (const { name, given, says } of bad) {
  test(`network options reject ${name}`, () => assert.throws(() => parseNetworkOptions(given), says));
}

test('the error for an unknown option lists the known ones', () => {
  assert.throws(() => parseNetworkOptions({ 'weir.x': '' }), {
    code: 'OPTION_UNKNOWN',
    hint: 'weir knows weir.isolation, weir.mtu, weir.span, weir.ingress, weir.egress, weir.ports',
  });
});

test('endpoint options: accepts keys of other drivers, rejects weir.… in any letter case', () => {
  checkEndpointOptions({ 'com.docker.network.endpoint.dnsservers': ['192.0.2.53'] });
  assert.throws(() => checkEndpointOptions({ 'Weir.x': 'y' }), /"Weir\.x"/);
});

test('endpoint options: reports the interface name as ignored', () => {
  const options = { 'com.docker.network.endpoint.ifname': 'eth9', 'com.docker.network.endpoint.x': 'y' };
  assert.deepEqual(checkEndpointOptions(options), ['com.docker.network.endpoint.ifname=eth9']);
});
