/** Policy and address translation with real devices, and with the kind of attachment that the kernel supports. */
import assert from 'node:assert/strict';
import test from 'node:test';
import { Netlink } from '../../base/kernel/index.ts';
import { parsePolicy } from '../../policy/index.ts';
import { longTest } from '../support/long.ts';
import * as rig from './datapath-rig.ts';
import { assertDropped } from './drops.ts';
import { enterEmptyNamespace } from './empty-namespace.ts';
import { loadedBpffs } from './loaded-bpffs.ts';
import { Sandbox } from './sandbox.ts';
import { openWorld, UPLINK, WORLD } from './world.ts';

await enterEmptyNamespace();

const netlink = Netlink.open();
const [WEB, DB, OTHER] = [1, 2, 3];
const addressOf = (index: number): string => rig.specOf(index).ipv4 ?? '';
const CONNECT_TO_DB = `3<>/dev/tcp/${addressOf(DB)}/80`;
const ping = (address: string): string => `busybox ping -c 1 -W 60 ${address}`;

/** A policy that allows only one peer to connect to db, which is not on its network. */
const ONLY_OTHER = parsePolicy(
  JSON.stringify([
    {
      endpointSelector: { matchLabels: { id: String(255 + DB) } },
      ingress: [{ fromEndpoints: [{ matchLabels: { id: String(255 + OTHER) } }] }],
    },
  ]),
  'policy.json',
);

async function answers(from: Sandbox, address: string): Promise<void> {
  let response: string | undefined;
  await rig.until(`a response from ${address}`, () => (response = from.send(address, 80)) !== undefined);
  assert.equal(response, 'hello');
}

/** Returns the error of a connection, or an empty string after a minute without a response. */
function refusalOf(from: Sandbox, address: string): string {
  return from.run(['timeout', '60', 'bash', '-c', `exec 3<>/dev/tcp/${address}/80`]).stderr;
}

longTest('policy applies between containers, host and world', async () => {
  using bpffs = loadedBpffs();
  await using world = await openWorld(netlink);
  const datapath = await rig.startDatapath(bpffs.path);
  const open = async (index: number, groups: number[]): Promise<Sandbox> => {
    const made = await datapath.createEndpoint(rig.specOf(index));
    await datapath.activateEndpoint(`endpoint-${index}`, {
      ...rig.ownerOf(index),
      network: groups[0]!,
      groups,
    });
    return Sandbox.of(made, rig.specOf(index));
  };
  await using web = await open(WEB, [2]);
  await using db = await open(DB, [2]);
  await using other = await open(OTHER, [3]);
  for (const sandbox of [db, world]) sandbox.serve(80);

  await answers(web, addressOf(DB));
  assert.ok(web.pings(addressOf(DB)));
  for (const command of [CONNECT_TO_DB, ping(addressOf(DB))])
    await assertDropped(datapath, 'DROP_POLICY', other, command);
  await answers(web, WORLD);
  assert.ok(web.pings(WORLD), 'masqueraded, with replies');
  assert.ok(web.pings(rig.NODE), 'the host');

  assert.match(refusalOf(web, '10.210.0.77'), /No route to host/, 'fails at once for an unused address');
  await datapath.activateEndpoint(`endpoint-${OTHER}`, { ...rig.ownerOf(OTHER), noWorld: true });
  assert.match(refusalOf(other, WORLD), /Network is unreachable/, 'fails at once on an internal network');

  datapath.enforcement.apply(ONLY_OTHER);
  await assertDropped(datapath, 'DROP_POLICY', web, CONNECT_TO_DB);
  datapath.enforcement.apply(parsePolicy('[]', 'policy.json'));
  await answers(web, addressOf(DB));

  web.ip('address', 'add', '10.210.0.99/32', 'dev', 'eth0');
  web.ip('route', 'change', 'default', 'via', '169.254.1.1', 'src', '10.210.0.99');
  await assertDropped(datapath, 'DROP_SOURCE_NOT_NAMED', web, ping(WORLD));
  for (const index of [WEB, DB, OTHER]) await datapath.removeEndpoint(`endpoint-${index}`);
  await datapath.close();
  await netlink.deleteLink(netlink.link('nic0')!.index);
});

test('connections to the second subnet of an uplink have the address on that subnet as source', async () => {
  using bpffs = loadedBpffs();
  await using world = await openWorld(netlink);
  const { index } = netlink.link('nic0')!;
  netlink.addAddress(index, '198.51.100.7/24');
  world.ip('address', 'add', '198.51.100.1/24', 'dev', 'eth0');
  // replies to the first address are lost
  world.ip('route', 'add', 'blackhole', `${UPLINK}/32`);
  world.serve(80);
  const datapath = await rig.startDatapath(bpffs.path);
  const made = await datapath.createEndpoint(rig.specOf(WEB));
  await datapath.activateEndpoint(`endpoint-${WEB}`, { ...rig.ownerOf(WEB), network: 2, groups: [2] });
  await using web = await Sandbox.of(made, rig.specOf(WEB));
  await answers(web, '198.51.100.1');
  world.ip('route', 'delete', 'blackhole', `${UPLINK}/32`);
  world.ip('route', 'add', 'blackhole', '198.51.100.7/32');
  assert.ok(web.pings(WORLD), 'the first subnet still has the first address');
  await datapath.removeEndpoint(`endpoint-${WEB}`);
  await datapath.close();
  await netlink.deleteLink(index);
});
