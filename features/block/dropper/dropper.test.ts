import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { InterfaceAddress, Link } from '../../../base/kernel/index.ts';
import { outsideDevices } from './dropper.ts';

/** Each row has the name, the kind, the master, and whether the device has an address. */
const DEVICES: [string, string?, string?, boolean?][] = [
  ['eth0', '', 'bond0'],
  ['bond0', 'bond'],
  ['bond0.7', 'vlan', '', true],
  ['eth1', '', 'br0'],
  ['br0', 'bridge', '', true],
  ['eth2', '', 'red'],
  ['red', 'vrf'],
  ['wg0', 'wireguard'],
  ['docker0', 'bridge', '', true],
  ['veth1', 'veth', 'docker0'],
  ['veth2', 'veth'],
  ['vnet0', 'tun', 'docker0'],
  ['weirvx', 'vxlan'],
];

test('cards, bonds, VLANs, tunnels and bridges with a card lead outside, but ports and devices of containers do not', () => {
  const indexOf = (name: string): number => DEVICES.findIndex(([each]) => each === name) + 1;
  const common = { mac: '', framed: true, mtu: 1500, up: true, carrier: true, loopback: false };
  const links = DEVICES.map(([name, kind, master]): Link => ({
    ...common,
    name,
    index: indexOf(name),
    ...(kind && { kind }),
    ...(master && { master: indexOf(master) }),
  }));
  const addresses = DEVICES.filter((row) => row[3]).map(([name]): InterfaceAddress => {
    const ifindex = indexOf(name);
    return {
      ifindex,
      family: 4,
      address: `10.${ifindex}.0.1`,
      length: 24,
      scope: 'global',
      temporary: false,
      usable: true,
    };
  });
  assert.deepEqual(
    outsideDevices({ links, addresses, routes: [] }, []).map(({ name }) => name),
    ['bond0', 'bond0.7', 'br0', 'eth2', 'red', 'wg0'],
  );
});
