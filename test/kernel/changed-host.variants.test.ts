/** The agent starts after changes of the host, serves existing endpoints and warns. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import test from 'node:test';
import type { api } from '../../base/core/index.ts';
import { variants } from '../support/long.ts';
import { enterEmptyNamespace } from './empty-namespace.ts';
import { call, Place } from './place.ts';

await enterEmptyNamespace();

const NETWORK = {
  NetworkID: '5'.repeat(64),
  Options: {},
  IPv4Data: [{ AddressSpace: 'local', Pool: '10.99.0.0/24', Gateway: '' }],
  IPv6Data: [{ AddressSpace: 'local', Pool: 'fd99::/64', Gateway: '' }],
};
const ENDPOINT = {
  NetworkID: NETWORK.NetworkID,
  EndpointID: 'e1',
  Interface: { Address: '10.99.0.5/24', AddressIPv6: 'fd99::5/64' },
};

function sh(command: string): string {
  return execFileSync('sh', ['-ec', command], { encoding: 'utf8' });
}

/** /proc/sys/net without IPv6, as after a boot with ipv6.disable=1. */
const HIDE_IPV6 = `at=$(mktemp -d); mount --bind /proc/sys/net/ipv4 $at; mount -t tmpfs none /proc/sys/net;
  mkdir /proc/sys/net/ipv4; mount --bind $at /proc/sys/net/ipv4`;

const SET_UP = `
  for i in all default; do echo 0 >/proc/sys/net/ipv6/conf/$i/disable_ipv6; done
  ip link del up0 2>/dev/null || true
  ip link add up0 type veth peer name up1
  ip addr add 192.0.2.7/24 dev up0
  ip link set up1 up; ip link set up0 up; ip link set lo up
  ip route add default via 192.0.2.1 dev up0`;

/**
 * The change; commands in the namespace of the test; commands in the agent's mount namespace; the expected warning.
 */
const CHANGES: { what: string; host?: string; own?: string; warning?: RegExp }[] = [
  {
    what: 'a kernel setting is missing',
    own: 'mount -t tmpfs none /proc/sys/net/ipv4',
    warning: /cannot reserve the ports for masquerading/,
  },
  {
    what: 'IPv6 is switched off',
    host: 'for i in all default; do echo 1 >/proc/sys/net/ipv6/conf/$i/disable_ipv6; done',
  },
  { what: 'forwarding is switched off', host: 'echo 0 >/proc/sys/net/ipv4/ip_forward' },
  {
    what: 'kernel settings are read-only',
    own: 'mount -o bind,ro /proc/sys /proc/sys',
  },
  { what: 'the kernel has no IPv6', own: HIDE_IPV6 },
  { what: 'the uplink is gone', host: 'ip link del up0', warning: /uplink/ },
  { what: 'the uplink has a small MTU', host: 'ip link set up0 mtu 600' },
  { what: 'the host has a name of 64 characters', own: `hostname ${'h'.repeat(64)}` },
  { what: 'the host has no name', own: "printf '(none)' >/proc/sys/kernel/hostname" },
  {
    what: 'another device has the name of ours',
    host: 'ip link del weir0; ip link add weir0 type veth peer name other',
  },
];

for (const { what, host = 'true', own, warning } of variants(CHANGES)) {
  test(`${what}: the agent starts and works`, async () => {
    await using place = new Place();
    sh(SET_UP);
    const { agent, ended } = await place.start();
    assert.deepEqual(await call(place.plugin, '/NetworkDriver.CreateNetwork', NETWORK), {});
    const created = await call<object>(place.plugin, '/NetworkDriver.CreateEndpoint', ENDPOINT);
    assert.deepEqual(Object.keys(created), ['Interface'], JSON.stringify(created));
    const joined = await call<object>(place.plugin, '/NetworkDriver.Join', {
      ...ENDPOINT,
      SandboxKey: '/ns/1',
    });
    assert.ok('InterfaceName' in joined, JSON.stringify(joined));
    agent.kill();
    await ended;
    sh(host);
    const next = await place.start({}, own === undefined ? {} : { change: own });
    if (!next.isReady) assert.fail((await next.ended).stderr);
    const { components } = await call<api.Status>(place.api, '/v1/status');
    assert.match(components['datapath']?.message ?? '', /^programs attached to 1 endpoints/);
    const warnings = Object.values(components).filter(({ state }) => state !== 'ok');
    if (warning !== undefined) assert.match(JSON.stringify(warnings), warning);
  });
}
