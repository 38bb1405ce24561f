/** What other networking software leaves on a host: a device on the tunnel's port, and routes for the containers' subnet. */
import assert from 'node:assert/strict';
import { execSync } from 'node:child_process';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { after, test } from 'node:test';
import { datapathChecks } from '../../network/datapath/index.ts';
import * as rig from './datapath-rig.ts';
import { enterEmptyNamespace } from './empty-namespace.ts';
import { scratchBpffs } from './scratch.ts';

await enterEmptyNamespace();
const sh = (command: string) => execSync(command, { stdio: 'pipe', encoding: 'utf8' });
sh(`ip link set lo up; ip link add nic0 up type veth peer vpn0; ip link set vpn0 up
  ip address add 192.0.2.7/24 dev nic0; ip route add default via 192.0.2.1; echo 1 >/proc/sys/net/ipv4/ip_forward`);
const bpffs = scratchBpffs();
const datapath = await rig.startDatapath(bpffs.path, { subnets: () => [{ cidr: '10.210.0.0/23' }] });
after(async () => {
  await datapath.close();
  bpffs[Symbol.dispose]();
});

async function failure(): Promise<string> {
  const { state, message = '' } = (await datapathChecks(datapath)['datapath']?.()) ?? {};
  return state === 'failure' ? message : '';
}

test('the tunnel starts when its UDP port is free; until then, the status shows what uses the port', async () => {
  for (const [name, options] of [
    ['flannel.1', 'id 1'],
    ['cilium_vxlan', 'external'],
  ]) {
    sh(`ip link add ${name} up type vxlan dstport 8472 ${options}`);
    await datapath.overlay.open();
    const message = await failure();
    assert.match(message, new RegExp(`because device ${name} has the UDP port 8472 that weir-vxlan needs`));
    sh(/`(.*)`/.exec(message)![1]!);
    await rig.until('the tunnel is open', () => datapath.repairs.differences().length === 0);
    assert.match(sh('ip link show weir-vxlan'), /,UP/);
    await datapath.overlay.shut();
  }
  const socket = createSocket('udp4').bind(8472);
  await once(socket, 'listening');
  await datapath.overlay.open();
  assert.match(await failure(), /another program has the UDP port 8472 .* `ss -ulpn sport = :8472`/);
  await once(socket.close(), 'close');
  await rig.until('the tunnel is open', () => datapath.repairs.differences().length === 0);
});

test('the status names a routing rule that takes the subnet of containers, and its advice works', async () => {
  await rig.populate(datapath, 2);
  assert.equal(await failure(), '');
  const toVpn = /^the routing rule 5270 sends packets for 10\.210\.0\.0\/23 to vpn0 by table 52, /;
  for (const [ip, route, selector, cause] of [
    ['ip', '10.210.0.0/16 dev vpn0', '', toVpn],
    ['ip', 'default dev vpn0', 'iif nic0', toVpn],
    ['ip', 'blackhole 10.0.0.0/8', '', /^a routing rule or its table refuses packets for 10\.210\.0\.0\/23/],
    ['ip', '10.210.0.0/23 dev weir0', 'fwmark 7', /^the routing rule 5270 sends .* to weir0 by table 52, /],
    ['ip -6', 'fd00::/8 dev vpn0', '', /^the routing rule 5270 sends packets for fd00:210::\/64 to vpn0/],
  ] as const) {
    sh(`${ip} route add ${route} table 52; ${ip} rule add pref 5270 ${selector} table 52`);
    const message = await failure();
    assert.match(message, cause);
    sh(/`(.*)`/.exec(message)![1]!);
    assert.equal(await failure(), '');
    sh(`${ip} rule del pref 5269; ${ip} rule del pref 5270; ${ip} route flush table 52`);
  }
});

test('the status names a rule that refuses the subnet, also after one for the main table', async () => {
  sh('ip rule add pref 5210 fwmark 1 table main');
  for (const action of ['prohibit', 'blackhole', 'unreachable']) {
    sh(`ip rule add pref 6000 to 10.0.0.0/8 ${action}`);
    const message = await failure();
    assert.match(message, /^a routing rule or its table refuses packets for 10\.210\.0\.0\/23/);
    sh(/`(.*)`/.exec(message)![1]!);
    assert.equal(await failure(), '');
    sh('ip rule del pref 5999; ip rule del pref 6000');
  }
});

test('a table for marked packets with only a default route is no failure', async () => {
  sh('ip route add default dev vpn0 table 7; ip rule add fwmark 7 table 7');
  assert.equal(await failure(), '');
});

test('a VPN that takes all other traffic is no failure', async () => {
  sh(`ip route add default dev vpn0 table 51820; ip rule add not fwmark 51820 table 51820
    ip rule add table main suppress_prefixlength 0`);
  assert.equal(await failure(), '');
});
