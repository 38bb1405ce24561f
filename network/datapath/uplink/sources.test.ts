import assert from 'node:assert/strict';
import test from 'node:test';
import type { InterfaceAddress, Route } from '../../../base/kernel/index.ts';
import { fakeMaps } from '../fake-maps.test-support.ts';
import type { Uplink } from './choice.ts';
import { findRouteSources, writeSources } from './uplinks.ts';

const ETH0 = 2;
const uplink: Uplink = {
  ...{ ifindex: ETH0, name: 'eth0', mtu: 1500, framed: true },
  ...{ ipv4: '192.0.2.7', ipv6: '2001:db8:1::7' },
};

function address(text: string, length: number): InterfaceAddress {
  const family = text.includes(':') ? 6 : 4;
  return {
    ...{ ifindex: ETH0, address: text, length, family },
    ...{ scope: 'global', temporary: false, usable: true },
  };
}

function route(destination: string, change: Partial<Route> = {}): Route {
  const family = destination.includes(':') ? 6 : 4;
  return {
    ...{ family, destination, table: 254, type: 'unicast', scope: 'global', protocol: 3, ifindex: ETH0 },
    ...change,
  };
}

const addresses = [
  address('192.0.2.7', 24),
  address('198.51.100.7', 24),
  address('2001:db8:2::7', 64),
  address('2001:db8:1::7', 64),
];

function sources(...routes: Route[]): string[] {
  const found = findRouteSources(uplink, { links: [], addresses, routes });
  return found.map(({ destination, source }) => `${destination} ${source}`);
}

test('a destination on the second subnet of a device has the address on that subnet as source', () => {
  const connected = route('198.51.100.0/24', { source: '198.51.100.7' });
  assert.deepEqual(sources(route('0.0.0.0/0', { gateway: '192.0.2.1' }), connected), [
    '198.51.100.0/24 198.51.100.7',
  ]);
  assert.deepEqual(sources(route('2001:db8:2::/64'), route('2001:db8:1::/64')), [
    '2001:db8:2::/64 2001:db8:2::7',
  ]);
});

test('a route through a gateway has the address on the subnet of the gateway as source', () => {
  assert.deepEqual(sources(route('0.0.0.0/0', { gateway: '198.51.100.1' })), ['0.0.0.0/0 198.51.100.7']);
  assert.deepEqual(sources(route('::/0', { gateway: 'fe80::1' })), []);
});

test('the preferred source of a route takes precedence, also if another device has the address', () => {
  const preferred = route('203.0.113.0/24', { gateway: '192.0.2.1', source: '10.9.9.9' });
  assert.deepEqual(sources(preferred), ['203.0.113.0/24 10.9.9.9']);
});

test('a more specific route with the address of the uplink gets an entry only below another source', () => {
  const all = route('0.0.0.0/0', { gateway: '198.51.100.1' });
  const part = route('203.0.113.0/24', { gateway: '192.0.2.1' });
  assert.deepEqual(sources(part, all), ['0.0.0.0/0 198.51.100.7', '203.0.113.0/24 192.0.2.7']);
  assert.deepEqual(sources(part), []);
});

test('of several routes to one destination, the one with the lowest metric counts', () => {
  const first = route('0.0.0.0/0', { gateway: '192.0.2.1', metric: 100 });
  assert.deepEqual(sources(route('0.0.0.0/0', { gateway: '198.51.100.1', metric: 200 }), first), []);
});

test('routes of other devices, other tables and unreachable routes are ignored', () => {
  const change = { source: '198.51.100.7' };
  const others = [{ ifindex: 3 }, { table: 100 }, { type: 'unreachable' as const }];
  assert.deepEqual(sources(...others.map((other) => route('0.0.0.0/0', { ...change, ...other }))), []);
});

test('the map contains exactly the current sources', () => {
  const { source } = fakeMaps().maps;
  const entry = { ifindex: ETH0, destination: '198.51.100.0/24', source: '198.51.100.7' };
  const key = { prefixLength: 152, ifindex: ETH0, destination: '198.51.100.0' };
  writeSources(source, [entry, { ...entry, destination: '2001:db8:2::/64', source: '2001:db8:2::7' }]);
  assert.deepEqual(
    [...source.entries()],
    [
      [key, '198.51.100.7'],
      [{ prefixLength: 96, ifindex: ETH0, destination: '2001:db8:2::' }, '2001:db8:2::7'],
    ],
  );
  writeSources(source, [{ ...entry, source: '198.51.100.8' }]);
  assert.deepEqual([...source.entries()], [[key, '198.51.100.8']]);
});
