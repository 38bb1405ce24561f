/** The datapath and changes of the host: uplinks, other programs, deleted routes, memory usage and cleanup. */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { eventually } from '../../base/core/wait.test-support.ts';
import { mapSizesFor } from '../../bpf/index.ts';
import { containerRoutes, tearDownHost } from '../../network/datapath/index.ts';
import type { Datapath } from '../../network/datapath/index.ts';
import {
  attachClsact,
  attachTcx,
  BpfMap,
  BpfObject,
  closeFd,
  hasFeature,
  isKernelAtLeast,
  Netlink,
  programId,
  readSysctl,
  writeSysctl,
} from '../../base/kernel/index.ts';
import { parsePolicy } from '../../policy/index.ts';
import { longTest, variants } from '../support/long.ts';
import { needs } from '../support/needs.ts';
import * as rig from './datapath-rig.ts';
import { enterEmptyNamespace } from './empty-namespace.ts';
import { loadedBpffs } from './loaded-bpffs.ts';
import { compile, scratchBpffs } from './scratch.ts';

await enterEmptyNamespace();

const netlink = Netlink.open();
const RESERVED_PORTS = 'net.ipv4.ip_local_reserved_ports';

/** Creates a device with an address and the default route. Returns its index. */
function plugIn(address = '192.0.2.7'): number {
  const macs = { mac: '02:77:00:00:00:01', peerMac: '02:77:00:00:00:02' };
  const { index, peerIndex } = netlink.createVeth({ name: 'nic0', peer: 'nic0-far', mtu: 1400, ...macs });
  netlink.setLinkUp(index);
  netlink.setLinkUp(peerIndex);
  netlink.addAddress(index, `${address}/24`);
  netlink.addRoute({ destination: '0.0.0.0/0', ifindex: index, gateway: '192.0.2.1' });
  return index;
}

function uplinkOf({ object }: Datapath): unknown {
  const [entry, ...more] = [...object.maps.uplink.entries()];
  assert.deepEqual(more, []);
  return entry && { ifindex: entry[0], address: entry[1].ip4, default: object.maps.config.get(0)?.uplink };
}

test('detects a new uplink, a changed address, and an uplink that was created again', async () => {
  using bpffs = loadedBpffs();
  const datapath = await rig.startDatapath(bpffs.path);
  assert.equal(uplinkOf(datapath), undefined);
  const made = await datapath.createEndpoint(rig.specOf(1));
  assert.equal(netlink.link(made.containerInterface)?.mtu, 1500);
  const index = plugIn();
  const is = (ifindex: number, address: string) => (): boolean =>
    JSON.stringify(uplinkOf(datapath)) === JSON.stringify({ ifindex, address, default: ifindex });
  await rig.until('uplink', is(index, '192.0.2.7'));
  assert.equal(rig.inForce(bpffs.path, 'nic0', 'ingress')?.ifindex, index);
  const second = await datapath.createEndpoint(rig.specOf(2));
  assert.equal(netlink.link(second.containerInterface)?.mtu, 1400);
  netlink.deleteAddress(index, '192.0.2.7/24');
  netlink.addAddress(index, '192.0.2.99/24');
  netlink.addRoute({ destination: '0.0.0.0/0', ifindex: index, gateway: '192.0.2.1' });
  await rig.until('new address', is(index, '192.0.2.99'));
  const hostAddresses = (): string[] => datapath.ipcache.sources.host;
  assert.ok(hostAddresses().includes('192.0.2.99') && !hostAddresses().includes('192.0.2.7'));
  await netlink.deleteLink(index);
  const again = plugIn();
  await rig.until('new device', is(again, '192.0.2.7'));
  assert.deepEqual(rig.inForce(bpffs.path, 'nic0', 'ingress'), {
    ifindex: again,
    programId: programId(datapath.object.program('from_uplink')),
  });
  await netlink.deleteLink(again);
  await rig.until('gone', () => datapath.uplinks.current.length === 0);
  assert.equal(uplinkOf(datapath), undefined);
  assert.ok(!existsSync(join(bpffs.path, 'weir', 'links', 'nic0-ingress')));
  for (const index of [1, 2]) await datapath.removeEndpoint(`endpoint-${index}`);
  await datapath.close();
});

test('the host has the gateway address of each network until the network is removed', async () => {
  using bpffs = loadedBpffs();
  const subnets = [
    { cidr: '10.210.1.0/24', gateway: '10.210.1.1' },
    { cidr: 'fd00:210:0:1::/64', gateway: 'fd00:210:0:1::1' },
    { cidr: '10.210.2.0/24' },
  ];
  const datapath = await rig.startDatapath(bpffs.path, { subnets: () => subnets });
  const ofHost = (): string[] => {
    const index = netlink.link('weir0')?.index;
    const own = netlink.addresses().filter((item) => item.ifindex === index && item.scope === 'global');
    return own.map(({ address, length }) => `${address}/${length}`).toSorted();
  };
  const closed = (): string[] =>
    containerRoutes(netlink).flatMap(({ type, destination }) =>
      type === 'unreachable' ? [destination] : [],
    );
  const node = [`${rig.NODE}/32`, `${rig.NODE6}/128`];
  assert.deepEqual(ofHost(), [...node, '10.210.1.1/32', 'fd00:210:0:1::1/128'].toSorted());
  assert.deepEqual(closed(), ['10.210.1.0/24', '10.210.2.0/24', 'fd00:210:0:1::/64']);
  assert.ok(datapath.ipcache.sources.host.includes('10.210.1.1'));

  const own = { gateway4: '10.210.1.1', gateway6: 'fd00:210:0:1::1' };
  const spec = { ...rig.specOf(1), network: own, ipv4: '10.210.1.2', ipv6: 'fd00:210:0:1::2' };
  const { hostInterface } = await datapath.createEndpoint(spec);
  await datapath.activateEndpoint('endpoint-1', rig.ownerOf(1));
  await rig.populate(datapath, 2);
  const sourceTo = (address: string): string | undefined => netlink.routeTo(address)?.source;
  assert.deepEqual(['10.210.1.2', 'fd00:210:0:1::2'].map(sourceTo), ['10.210.1.1', 'fd00:210:0:1::1']);
  assert.deepEqual(['10.210.0.11', 'fd00:210::11'].map(sourceTo), [rig.NODE, rig.NODE6]);
  assert.equal(netlink.routeTo('10.210.1.2')?.ifindex, netlink.link(hostInterface)?.index);
  assert.equal(netlink.routeTo('10.210.1.3'), undefined);

  for (const index of [1, 2]) await datapath.removeEndpoint(`endpoint-${index}`);
  subnets.length = 0;
  datapath.updateNetworks();
  assert.deepEqual([ofHost(), closed()], [node.toSorted(), []]);
  assert.ok(!datapath.ipcache.sources.host.includes('10.210.1.1'));
  await datapath.close();
});

/** Programs of other software that count packets, as a link and as a filter. */
const FOREIGN = `
struct { __uint(type, BPF_MAP_TYPE_ARRAY); __uint(max_entries, 3); __type(key, __u32); __type(value, __u64); } counted SEC(".maps");
char _license[] SEC("license") = "GPL";
static int count(__u32 key)
{
	__u64 *number = bpf_map_lookup_elem(&counted, &key);

	if (number)
		__sync_fetch_and_add(number, 1);
	return -1;
}
SEC("tc") int former(struct __sk_buff *skb) { return count(0); }
SEC("tc") int later(struct __sk_buff *skb) { return count(1); }
SEC("tc") int filter(struct __sk_buff *skb) { return count(2); }`;

test('other programs on the uplink still run, whether attached earlier or later', needs('tcx'), async () => {
  using bpffs = loadedBpffs();
  const index = plugIn();
  const foreign = BpfObject.load(compile(FOREIGN), { name: 'foreign' });
  const former = attachTcx(foreign.program('former'), index, 'ingress');
  const datapath = await rig.startDatapath(bpffs.path);
  assert.equal(rig.inForce(bpffs.path, 'nic0', 'ingress')?.ifindex, index);
  attachClsact(foreign.program('filter'), index, 'ingress');
  const later = attachTcx(foreign.program('later'), index, 'ingress');
  const counted = (key: number): bigint =>
    foreign
      .map('counted')
      .lookup(Buffer.from([key, 0, 0, 0]))
      ?.readBigUInt64LE() ?? 0n;
  const far = netlink.link('nic0-far')!.index;
  netlink.addAddress(far, '198.51.100.1/24');
  writeSysctl('net.ipv4.conf.nic0-far.arp_notify', '1');
  const before = [0, 1, 2].map(counted);
  netlink.setLinkDown(far);
  netlink.setLinkUp(far); // which sends ARP
  await rig.until('all programs have run', () =>
    [0, 1, 2].every((key) => counted(key) > (before[key] ?? 0n)),
  );
  for (const fd of [former, later]) closeFd(fd);
  foreign.close();
  await datapath.close();
  await netlink.deleteLink(index);
});

longTest('an uplink with a dot in its name keeps its program when it is renamed', async () => {
  using bpffs = loadedBpffs();
  const index = plugIn();
  netlink.setLinkDown(index);
  netlink.rename(index, 'nic0.100');
  netlink.setLinkUp(index);
  netlink.addRoute({ destination: '0.0.0.0/0', ifindex: index, gateway: '192.0.2.1' });
  const datapath = await rig.startDatapath(bpffs.path);
  const links = (name: string): string[] => (hasFeature('tcx') ? [name] : []);
  assert.deepEqual(datapath.object.attached(), links('nic0.100'));
  netlink.setLinkDown(index);
  netlink.rename(index, 'wan0');
  netlink.setLinkUp(index);
  netlink.addRoute({ destination: '0.0.0.0/0', ifindex: index, gateway: '192.0.2.1' });
  await rig.until('the new name', () => datapath.uplinks.current[0]?.name === 'wan0');
  await eventually(() => {
    assert.equal(rig.inForce(bpffs.path, 'wan0', 'ingress')?.ifindex, index);
    assert.deepEqual(datapath.object.attached(), links('wan0'));
  });
  await datapath.close();
  await netlink.deleteLink(index);
});

test('releases the old masquerade ports if they have changed after a restart', async () => {
  using bpffs = loadedBpffs();
  writeSysctl(RESERVED_PORTS, '22');
  await (await rig.startDatapath(bpffs.path, { masqueradePorts: { first: 50000, last: 50999 } })).close();
  assert.equal(readSysctl(RESERVED_PORTS), '22,50000-50999');
  await (await rig.startDatapath(bpffs.path)).close();
  assert.equal(readSysctl(RESERVED_PORTS), '22,1024-32767');
  writeSysctl(RESERVED_PORTS, '\n');
});

longTest('without tcx, programs stay filters and are replaced and removed like links', async () => {
  using bpffs = loadedBpffs();
  const index = plugIn();
  const open = (): Promise<Datapath> => rig.startDatapath(bpffs.path, { tcx: false });
  const first = await open();
  await rig.populate(first, 1);
  const devices = ['weir1', 'nic0'];
  assert.deepEqual(devices.map(rig.filtersOf), [
    ['from_container', 'to_container'],
    ['from_uplink', 'to_uplink'],
  ]);
  await first.close();
  const second = rig.openDatapath(bpffs.path, { tcx: false });
  await second.start();
  await second.createEndpoint(rig.specOf(1, 1));
  await second.activateEndpoint('endpoint-1', rig.ownerOf(1));
  await second.commit();
  assert.deepEqual(devices.map(rig.filtersOf), [
    ['from_container', 'to_container'],
    ['from_uplink', 'to_uplink'],
  ]);
  assert.deepEqual(readdirSync(join(bpffs.path, 'weir', 'links')), []);
  netlink.deleteAddress(index, '192.0.2.7/24');
  netlink.setLinkDown(index);
  await rig.until('no uplink any more', () => uplinkOf(second) === undefined);
  assert.deepEqual(rig.filtersOf('nic0'), []);
  netlink.setLinkUp(index);
  netlink.addAddress(index, '192.0.2.7/24');
  await rig.until('an uplink again', () => rig.filtersOf('nic0').length === 2);
  await second.removeEndpoint('endpoint-1');
  await second.close();
  await tearDownHost(netlink);
  assert.deepEqual(rig.filtersOf('nic0'), []);
  await netlink.deleteLink(index);
});

test('restores devices, routes and addresses that were removed', async () => {
  using bpffs = loadedBpffs();
  const datapath = await rig.startDatapath(bpffs.path);
  await rig.populate(datapath, 2);
  await sleep(300); // the datapath's own changes are reported, too
  const before = rig.network(netlink);
  const isRestored = (): boolean => JSON.stringify(rig.network(netlink)) === JSON.stringify(before);
  for (const route of containerRoutes(netlink)) netlink.deleteRoute(route);
  await rig.until('routes', isRestored);
  await sleep(300);
  for (const neighbour of netlink.neighbours()) if (neighbour.permanent) netlink.deleteNeighbour(neighbour);
  writeSysctl('net.ipv4.conf.weir1.forwarding', '0'); // systemd-networkd changes settings, too
  await rig.until('neighbours', isRestored);
  writeSysctl('net.ipv4.conf.weir2.forwarding', '0');
  await rig.until('forwarding of any device', () => readSysctl('net.ipv4.conf.weir2.forwarding') === '1');
  netlink.setLinkDown(netlink.link('weir1')!.index);
  await rig.until('an open device', isRestored);
  await netlink.deleteLink(netlink.link('weir0')!.index);
  await rig.until('weir0', () => netlink.addresses().some(({ address }) => address === rig.NODE));
  const { addresses, ifindex } = datapath.endpoints.get('endpoint-1')!;
  const isReached = (): boolean =>
    addresses.every((address, at) => {
      const route = netlink.routeTo(address);
      return route?.ifindex === ifindex && route.source === [rig.NODE, rig.NODE6][at];
    });
  await rig.until('routes that name its address', isReached);
  for (const index of [1, 2]) await datapath.removeEndpoint(`endpoint-${index}`);
  await datapath.close();
});

test('refuses a second agent before changing anything', async () => {
  using bpffs = loadedBpffs();
  const datapath = await rig.startDatapath(bpffs.path);
  await rig.populate(datapath, 1);
  const before = { network: rig.network(netlink), config: datapath.object.maps.config.get(0) };
  assert.throws(() => rig.openDatapath(bpffs.path), {
    code: 'DATAPATH_IN_USE',
    message: new RegExp(bpffs.path),
  });
  assert.deepEqual({ network: rig.network(netlink), config: datapath.object.maps.config.get(0) }, before);
  await datapath.removeEndpoint('endpoint-1');
  await datapath.close();
  await rig.openDatapath(bpffs.path).close();
});

/** Returns the bytes of each pinned map on a host with this memory, with ten thousand policy entries. */
async function mapBytes(memory: number): Promise<{ name: string; size: number }[]> {
  using bpffs = scratchBpffs();
  const datapath = await rig.startDatapath(bpffs.path, {
    mapSizes: mapSizesFor({}, { memory, conntrackMax: 0 }),
  });
  await rig.populate(datapath, 2);
  const ports = Array.from({ length: 10_000 }, (_, index) => ({
    port: String(10_001 + 2 * index),
    protocol: 'TCP',
  }));
  const rule = { endpointSelector: { matchLabels: { id: '256' } }, ingress: [{ toPorts: [{ ports }] }] };
  datapath.enforcement.apply(parsePolicy(JSON.stringify([rule]), 'policy.json'));
  assert.ok(datapath.policyMap.size > 10_000);
  const folder = join(bpffs.path, 'weir', 'maps');
  const sizes = readdirSync(folder).map((name) => {
    const map = BpfMap.openPinned(join(folder, name))!;
    const info = readFileSync(`/proc/self/fdinfo/${map.fd}`, 'utf8');
    map.close();
    return { name, size: Number(/^memlock:\s*(\d+)$/m.exec(info)?.[1]) };
  });
  for (const index of [1, 2]) await datapath.removeEndpoint(`endpoint-${index}`);
  await datapath.close();
  return sizes;
}

// the large table needs more than 1 % between 4 and 5 GB (docs/reference/scale.md)
for (const gigabytes of variants([1, 5.5]))
  longTest(
    `maps without connections use at most 32 MB or 1 % of the memory on a host with ${gigabytes} GB`,
    { skip: !isKernelAtLeast('6.4') && 'the kernel reports the size of full maps' },
    async () => {
      const memory = gigabytes * 2 ** 30;
      const sizes = await mapBytes(memory);
      const total = sizes.reduce((sum, { size }) => sum + size, 0);
      const largest = sizes.toSorted((a, b) => b.size - a.size).map(({ name, size }) => `${name} ${size}`);
      const most = Math.max(32 * 2 ** 20, memory / 100);
      assert.ok(total > 2 ** 20 && total <= most, `${total} bytes: ${largest.join()}`);
    },
  );

/** Runs `weir cleanup` with other folders. */
function cleanUp(bpffs: string, folder: string): { status: number | null; stderr: string } {
  const main = fileURLToPath(new URL('../../bundle/cleanup.js', import.meta.url));
  const places = ['--state-dir', join(folder, 'state'), '--run-dir', join(folder, 'run')];
  const socket = [
    '--plugin-socket',
    join(folder, 'plugin.sock'),
    '--docker-socket',
    join(folder, 'docker.sock'),
  ];
  const command = [main, 'cleanup', '--bpffs', bpffs, ...places, ...socket];
  const { status, stderr } = spawnSync(process.execPath, command, { encoding: 'utf8' });
  return { status, stderr };
}

test('cleanup restores the host and keeps other reserved ports, and refuses while an agent runs', async () => {
  using bpffs = scratchBpffs();
  const folder = temporaryFolder();
  const done = { status: 0, stderr: '' };
  assert.deepEqual(cleanUp(bpffs.path, folder), done, 'state of earlier tests');
  writeSysctl(RESERVED_PORTS, '22,60999');
  const index = plugIn();
  const before = rig.network(netlink);
  const datapath = await rig.startDatapath(bpffs.path);
  await rig.populate(datapath, 3);
  assert.equal(readSysctl(RESERVED_PORTS), '22,1024-32767,60999');
  const refused = cleanUp(bpffs.path, folder);
  assert.equal(refused.status, 1);
  assert.match(refused.stderr, /an agent uses the datapath/);
  assert.ok(netlink.link('weir1'));
  await datapath.close();
  assert.deepEqual(cleanUp(bpffs.path, folder), done);
  assert.deepEqual(rig.network(netlink), before);
  assert.equal(readSysctl(RESERVED_PORTS), '22,60999');
  assert.ok(!existsSync(join(bpffs.path, 'weir')));
  assert.deepEqual(cleanUp(bpffs.path, folder), done);
  await netlink.deleteLink(index);
});
