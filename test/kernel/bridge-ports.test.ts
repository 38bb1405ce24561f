/** Endpoints on a real bridge, with veth pairs and namespaces as Docker makes them. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { after, test } from 'node:test';
import { hasClsact, Netlink } from '../../base/kernel/index.ts';
import { attachQueryGate, detachQueryGate, DropReason } from '../../bpf/index.ts';
import {
  ADMITTED,
  BridgePorts,
  type DatapathOptions,
  type EndpointSpec,
} from '../../network/datapath/index.ts';
import { parsePolicy } from '../../policy/index.ts';
import { needs } from '../support/needs.ts';
import { openDatapath, ownerOf, startDatapath, until } from './datapath-rig.ts';
import { enterEmptyNamespace } from './empty-namespace.ts';
import { Sandbox } from './sandbox.ts';
import { scratchBpffs } from './scratch.ts';

await enterEmptyNamespace();

const [BRIDGE, GATEWAY, GATEWAY_MAC] = ['br-test', '172.18.0.1', '02:42:ac:12:00:01'];
const OPTIONS: Partial<DatapathOptions> = {
  context: { mode: 'default', groupOf: () => 2, isBridge: () => true },
};
/** The container 2 accepts no connections. */
const RULES = parsePolicy('[{"endpointSelector":{"matchLabels":{"id":"257"}},"ingress":[{}]}]', 'rules.json');
const netlink = Netlink.open();
const bpffs = scratchBpffs();
const sandboxes: Sandbox[] = [];
let datapath = await startDatapath(bpffs.path, OPTIONS);
datapath.enforcement.apply(RULES);

after(async () => {
  await datapath.close();
  for (const sandbox of sandboxes) await sandbox[Symbol.asyncDispose]();
  run(`ip link delete ${BRIDGE}`);
  netlink.close();
  bpffs[Symbol.dispose]();
});

function run(line: string): void {
  const [command = '', ...args] = line.split(' ');
  execFileSync(command, args);
}

async function plug(number: number) {
  const [name, ipv4, mac] = [`veth000000${number}`, `172.18.0.${number}`, `02:42:ac:12:00:0${number}`];
  const sandbox = await Sandbox.open();
  sandboxes.push(sandbox);
  run(`ip link add ${name} up master ${BRIDGE} type veth peer name inner address ${mac}`);
  sandbox.take('inner');
  sandbox.ip('address', 'add', `${ipv4}/16`, 'dev', 'eth0');
  const port = { name, ifindex: netlink.link(name)!.index, gatewayMac: GATEWAY_MAC, mtu: 1500 };
  const spec = {
    key: name,
    endpointId: number,
    network: { gateway4: GATEWAY },
    ipv4,
    mac,
    port,
  } satisfies EndpointSpec;
  return { ...spec, sandbox };
}
type Plugged = Awaited<ReturnType<typeof plug>>;

async function activate(spec: Plugged): Promise<void> {
  await datapath.createEndpoint(spec);
  await datapath.activateEndpoint(spec.key, ownerOf(spec.endpointId));
}

async function assertRulesHold(other: Plugged): Promise<void> {
  assert.ok(closed.sandbox.pings(other.ipv4));
  const denied = (): bigint => datapath.object.maps.metrics.get(DropReason.DROP_POLICY * 4 + 1)!.packets;
  const before = denied();
  other.sandbox.run(['bash', '-c', `echo >/dev/udp/${closed.ipv4}/7`]);
  await until('the datagram is denied', () => denied() > before);
}

run(`ip link add ${BRIDGE} up address ${GATEWAY_MAC} type bridge`);
const [closed, open, shaped] = [await plug(2), await plug(3), await plug(4)];

test("the addresses of a new bridge are the host's as soon as its first endpoint is active", async () => {
  run(`ip address add ${GATEWAY}/16 dev ${BRIDGE}`);
  await activate(closed);
  assert.ok(datapath.ipcache.sources.host.includes(GATEWAY));
  assert.equal(datapath.object.maps.broadcast.get('172.18.255.255'), 0);
});

test('the broadcast addresses include one that was chosen by hand, and that of a peer subnet', async () => {
  run(`ip address add 198.51.100.7/24 broadcast 198.51.100.127 dev ${BRIDGE}`);
  run(`ip address add 198.51.100.8 peer 203.0.113.0/24 dev ${BRIDGE}`);
  await until('the addresses are known', () => datapath.ipcache.sources.host.includes('198.51.100.8'));
  for (const address of ['198.51.100.127', '198.51.100.255', '203.0.113.255'])
    assert.equal(datapath.object.maps.broadcast.get(address), 0, address);
});

test('a port gets its programs when it is admitted, and never a route', async () => {
  await activate(open);
  await datapath.endpoints.repair();
  assert.deepEqual([hasClsact(open.port.ifindex, 'ingress'), datapath.endpoints.faults()], [false, []]);
  for (const { port } of [closed, open]) await new BridgePorts(datapath).admit(port);
  await assertRulesHold(open);
  assert.ok(!netlink.routes().some(({ destination }) => destination === `${open.ipv4}/32`));
  assert.equal(datapath.object.maps.endpoint.get(open.ipv4), undefined);
});

test("Docker's DNS address is closed only behind a waiting port", () => {
  // A raw socket gets the ping, and its reply, at that address.
  const reaches = ({ sandbox }: Plugged): boolean => {
    sandbox.ip('link', 'set', 'lo', 'up');
    return sandbox.run(['busybox', 'ping', '-c1', '-W1', '-I127.0.0.11', '127.0.0.11']).status === 0;
  };
  attachQueryGate(bpffs.path, ADMITTED, []);
  assert.deepEqual([reaches(open), reaches(shaped)], [true, false]);
  attachQueryGate(bpffs.path, ADMITTED, [shaped.key]);
  assert.ok(reaches(shaped));
  detachQueryGate(bpffs.path);
});

test("the host's routes to a bridge are no fault of the datapath", () => {
  run('ip rule add to 172.18.0.0/16 prohibit');
  const lines = datapath.divertedRoutes();
  run('ip rule delete to 172.18.0.0/16 prohibit');
  assert.deepEqual(lines, []);
});

test('detached programs and deleted entries of a port are found and restored', async () => {
  const { endpoints, object } = datapath;
  run(`tc qdisc delete dev ${open.key} clsact`);
  object.maps.bridged.delete(open.ipv4);
  assert.deepEqual([endpoints.faults().length, endpoints.misidentified().length], [1, 1]);
  endpoints.rewrite();
  await endpoints.repair();
  await assertRulesHold(open);
});

test('rules hold at a port with the qdisc ingress', needs('tcx'), async () => {
  run(`tc qdisc add dev ${shaped.key} ingress`);
  await activate(shaped);
  await new BridgePorts(datapath).admit(shaped.port);
  await assertRulesHold(shaped);
});

test('a migration of the maps keeps the rules of ports, and removes the entries of one that has gone', async () => {
  const gone = await plug(5);
  const kept = [closed, open, shaped].filter(({ key }) => datapath.endpoints.get(key));
  await activate(gone);
  await datapath.close();
  run(`ip link delete ${gone.key}`);
  datapath = openDatapath(bpffs.path, { ...OPTIONS, mapSizes: { weir_ct: 4096 } });
  assert.ok(datapath.object.isMigrating);
  await datapath.start();
  datapath.enforcement.apply(RULES);
  for (const each of kept) await activate(each);
  await assert.rejects(activate(gone), /is gone/);
  assert.ok(closed.sandbox.pings(open.ipv4));
  await datapath.commit();
  for (const each of kept.slice(1)) await assertRulesHold(each);
  const { bridged, port } = datapath.object.maps;
  assert.deepEqual([bridged.map.count(), port.map.count()], [kept.length, kept.length]);
});

test("removed endpoints leave their ports and netfilter's connections as Docker has made them", async ({
  mock,
}) => {
  const noteRemoved = mock.method(datapath.hostRouting, 'noteRemoved');
  for (const { key } of [closed, open, shaped]) await datapath.removeEndpoint(key);
  await datapath.endpoints.settled();
  for (const { sandbox, port } of [open, shaped]) {
    assert.equal(new BridgePorts(datapath).isAdmitted(port), false);
    // A tcx link outlasts its pin for a moment.
    await until(
      'a ping passes',
      () => sandbox.run(['busybox', 'ping', '-c1', '-W1', closed.ipv4]).status === 0,
    );
  }
  const { bridged, port } = datapath.object.maps;
  assert.deepEqual([bridged.map.count(), port.map.count(), noteRemoved.mock.callCount()], [0, 0, 0]);
});
