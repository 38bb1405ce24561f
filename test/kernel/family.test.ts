/** IPv6 clients of a container without IPv6, with real devices: sockets of the host and a machine outside. */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { test } from 'node:test';
import type { EndpointSpec } from '../../network/datapath/index.ts';
import { Netlink } from '../../base/kernel/index.ts';
import * as rig from './datapath-rig.ts';
import { enterEmptyNamespace } from './empty-namespace.ts';
import { loadedBpffs } from './loaded-bpffs.ts';
import { Sandbox } from './sandbox.ts';

await enterEmptyNamespace();

const UPLINK = '2001:db8::7';
const WORLD = '2001:db8::1';
const PORT = 8080;
const ANY = { protocol: 'tcp', port: 80, hostAddress: '', hostPort: PORT, hostPortEnd: PORT } as const;

function ip(...command: string[]): void {
  assert.equal(spawnSync('ip', command, { stdio: 'inherit' }).status, 0, command.join(' '));
}

async function openWorld(): Promise<Sandbox> {
  const netlink = Netlink.open();
  const macs = { mac: '02:77:00:00:00:01', peerMac: '02:77:00:00:00:02' };
  const { index } = netlink.createVeth({ name: 'nic0', peer: 'nic0-far', mtu: 1500, ...macs });
  const world = await Sandbox.open();
  world.take('nic0-far');
  world.ip('address', 'add', `${WORLD}/64`, 'dev', 'eth0', 'nodad');
  netlink.setLinkUp(index);
  netlink.close();
  ip('address', 'add', `${UPLINK}/64`, 'dev', 'nic0', 'nodad');
  return world;
}

/** Returns the response that a socket of the host receives. */
function askHere(address: string): string {
  const script = 'exec 3<>"/dev/tcp/$0/$1" && echo hello >&3 && read -r line <&3 && echo "$line"';
  return spawnSync('timeout', ['30', 'bash', '-c', script, address, String(PORT)], {
    encoding: 'utf8',
  }).stdout.trim();
}

test('host and world reach a published port over IPv6', async () => {
  ip('link', 'set', 'lo', 'up');
  using bpffs = loadedBpffs();
  await using world = await openWorld();
  const datapath = await rig.startDatapath(bpffs.path);
  const { ipv6: _, ...spec }: EndpointSpec = rig.specOf(1);
  const made = await datapath.createEndpoint(spec);
  await datapath.activateEndpoint(spec.key, rig.ownerOf(1));
  await datapath.publishPorts(spec.key, [ANY]);
  await using web = await Sandbox.of(made, spec);
  web.serve(80);
  await rig.until('the server listens', () => askHere('::1') === 'hello');
  assert.equal(askHere(UPLINK), 'hello');
  assert.equal(world.send(UPLINK, PORT), 'hello');
  await datapath.close();
});
