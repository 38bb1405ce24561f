/** The gate on a real bridge, and what the commands do with it while no agent runs. */
// past the index: only the commands and the boot use these parts of the feature
import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { createSocket, type Socket } from 'node:dgram';
import { on, once } from 'node:events';
import {
  closeSync,
  mkdirSync,
  openSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { basename } from 'node:path';
import { after, test } from 'node:test';
import { gunzipSync } from 'node:zlib';
import { sketchOf } from '../../base/core/sketch.test-support.ts';
import { until } from '../../base/core/wait.test-support.ts';
import {
  type Datagrams,
  GATE_TABLE,
  gateTables,
  hasClsact,
  hasFeature,
  inNetworkNamespace,
  Netlink,
  NftTable,
  openAnyAddress,
} from '../../base/kernel/index.ts';
import { DatapathObject, detachQueryGate, hasQueryGate } from '../../bpf/index.ts';
import { FakeDockerFolder } from '../../driver/files/docker.test-support.ts';
import { dockerFolder } from '../../driver/index.ts';
import { gateAtBoot, releaseBridges } from '../../features/bridges/choice.ts';
import { DockerState } from '../../features/bridges/docker-state.ts';
import { bridgesFeature } from '../../features/bridges/feature.ts';
import { Gate } from '../../features/bridges/gate.ts';
import { requireQueryGate, requireSupport } from '../../features/bridges/requirements.ts';
import { liftGate, listWaiting } from '../../features/bridges/without-agent.ts';
import {
  ADMITTED,
  detachResolver,
  DOCKER_DNS,
  DockerResolvers,
  openToDocker,
} from '../../network/datapath/index.ts';
import { enterOwnNamespace } from '../packets/own-namespace.ts';
import { endpointOf } from '../packets/rig.ts';
import { web } from '../support/cast.ts';
import { needsLinux } from '../support/needs.ts';
import { Sandbox } from './sandbox.ts';
import { scratchBpffs } from './scratch.ts';

enterOwnNamespace('--net --mount');

const [GATEWAY, NAMESPACES] = ['172.18.0.1', '/run/docker/netns'];
const RECORDS = new URL('../../../driver/files/bolt.test.db.gz', import.meta.url);
const run = (line: string): void => void execFileSync('sh', ['-c', line]);

// The code under test must not find the containers of this machine.
run(
  `mount -t tmpfs tmpfs /run && ip link add br-test up type bridge && ip address add ${GATEWAY}/16 dev br-test`,
);
assert.equal(dockerFolder(), undefined);

const [netlink, bpffs] = [Netlink.open(), scratchBpffs()];
const object = new DatapathObject({ bpffs: bpffs.path, tcx: hasFeature('tcx') });
const config = { stateDir: '/none', bridges: 'on', bpffs: bpffs.path } as const;

/** Returns a container whose port has this name, and whose namespace is mounted as Docker does it. */
async function plug(number: number, name: string) {
  const sandbox = await Sandbox.open();
  const file = `${NAMESPACES}/00000000000${number}`;
  run(`ip link add ${name} up master br-test type veth peer name inner`);
  sandbox.take('inner');
  sandbox.ip('address', 'add', `172.18.0.${number}/16`, 'dev', 'eth0');
  mkdirSync(NAMESPACES, { recursive: true });
  writeFileSync(file, '');
  run(`mount --bind ${sandbox.namespace} ${file}`);
  return { name, sandbox, ifindex: netlink.link(name)!.index };
}
type Plugged = Awaited<ReturnType<typeof plug>>;

const [first, second, ofLxc] = [
  await plug(2, 'veth0000002'),
  await plug(3, 'veth0000003'),
  await plug(4, 'vethlxc'),
];

after(async () => {
  for (const { sandbox } of [first, second, ofLxc]) await sandbox[Symbol.asyncDispose]();
  new Gate(bpffs.path).remove();
  object.close();
  netlink.close();
  bpffs[Symbol.dispose]();
});

const admit = (...ports: Plugged[]): void => {
  for (const port of [first, second]) netlink.setGroup(port.ifindex, ports.includes(port) ? ADMITTED : 0);
};
const isHeldBack = ({ sandbox }: Plugged): boolean =>
  sandbox.run(['busybox', 'ping', '-c1', '-W1', GATEWAY]).status !== 0;

const [SERVER_PORT, CLIENT_PORT] = [40_053, 40_054];

function bindIn({ namespace }: Sandbox, port: number): Socket {
  return createSocket('udp4').bind({
    fd: inNetworkNamespace(namespace, () => openAnyAddress(4, port, 'UDP')),
  });
}

/** Whether a datagram reaches Docker's DNS server in a container. A second one, to another loopback address, ends the wait. */
async function reachesServer(
  sandbox: Sandbox,
  open = (): Datagrams => bindIn(sandbox, CLIENT_PORT),
): Promise<boolean> {
  await using server = bindIn(sandbox, SERVER_PORT);
  const client = open().on('error', () => {});
  const messages = on(server, 'message');
  for (const address of [DOCKER_DNS, '127.0.0.1']) client.send(Buffer.from(address), SERVER_PORT, address);
  const [message] = (await messages.next()).value as [Buffer];
  client.close();
  return String(message) === DOCKER_DNS;
}

/** Gives the port of `ofLxc` another name. */
function rename(name: string): void {
  const former = netlink.link(ofLxc.ifindex)!.name;
  // Older kernels rename only a device that is already down.
  run(`ip link set '${former}' down && ip link set '${former}' name '${name}' && ip link set '${name}' up`);
}

/** Names of Docker's length with one character that is no hex digit: each kind of character, and each position. */
const LOOKALIKES = [
  'veth10001i0',
  'vethg000000',
  'veth0p00000',
  'veth00-0000',
  'veth000;000',
  'veth0000=00',
  'veth000000`',
];

/** Writes a gate as an agent that then ends. */
function leaveGate(): void {
  const gate = new Gate(bpffs.path);
  gate.write();
  gate.close();
}

test('the checks of the kernel pass and leave no table, and running containers need a dockerd', () => {
  requireQueryGate();
  assert.throws(() => requireSupport({ verify: () => {} }), /need a running dockerd/);
  assert.deepEqual([Gate.exists, listWaiting()], [false, undefined]);
});

test("the gate holds back only the ports with Docker's names that are neither admitted nor exempt", () => {
  const gate = new Gate(bpffs.path);
  admit(first);
  assert.equal(gate.isIntact, false);
  gate.write();
  assert.deepEqual([gate.isIntact, gate.queryFailure, listWaiting()], [true, undefined, [second.name]]);
  assert.ok(isHeldBack(second));
  for (const { sandbox } of [first, ofLxc]) assert.ok(sandbox.pings(GATEWAY));
  gate.write([second.name]);
  assert.ok(second.sandbox.pings(GATEWAY));
  assert.deepEqual([gate.remove(), gate.remove(), gate.isIntact], [true, false, false]);
  assert.deepEqual([Gate.exists, hasQueryGate(bpffs.path)], [false, false]);
});

test("the gate keeps a waiting container from Docker's DNS server until it is admitted or exempt", async (context) => {
  const gate = new Gate(bpffs.path);
  context.after(() => gate.remove());
  admit(first);
  gate.write();
  assert.deepEqual([await reachesServer(first.sandbox), await reachesServer(second.sandbox)], [true, false]);
  gate.write([second.name]);
  assert.ok(await reachesServer(second.sandbox));
});

test("the gate holds back DNS only behind a port with one of Docker's names", async (context) => {
  const gate = new Gate(bpffs.path);
  context.after(() => (rename(ofLxc.name), gate.remove()));
  gate.write();
  const held: string[] = [];
  for (const name of [
    'veth000000',
    'veth00000004',
    'xeth0000004',
    'vxth0000004',
    'vexh0000004',
    'vetx0000004',
    ...LOOKALIKES,
    'veth09af004',
  ]) {
    rename(name);
    if (!(await reachesServer(ofLxc.sandbox))) held.push(name);
  }
  assert.deepEqual(held, ['veth09af004']);
});

test("the gate holds back names with any hex digits, and no device that only has the length of Docker's", (context) => {
  const gate = new Gate(bpffs.path);
  context.after(() => (rename(ofLxc.name), gate.remove()));
  admit(first, second);
  gate.write();
  for (const name of LOOKALIKES) {
    rename(name);
    assert.ok(ofLxc.sandbox.pings(GATEWAY), name);
    assert.deepEqual(listWaiting(), []);
  }
  for (const name of ['veth0123456', 'veth789abcd', 'vethefefefe']) {
    rename(name);
    assert.ok(isHeldBack(ofLxc), name);
  }
});

test('nft loads the gate as it lists it', (context) => {
  const gate = new Gate(bpffs.path);
  context.after(() => (rename(ofLxc.name), run('nft delete table bridge copy')));
  gate.write();
  const listed = execFileSync('nft', ['list', 'ruleset', 'bridge'], { encoding: 'utf8' });
  gate.remove();
  const input = listed.replace(/^table .*/gm, 'table bridge copy {').replace(/^\s*flags owner.*/gm, '');
  execFileSync('nft', ['-f', '-'], { input });
  rename('veth10001i0');
  assert.ok(ofLxc.sandbox.pings(GATEWAY));
  rename('veth10001a0');
  assert.ok(isHeldBack(ofLxc));
});

test("the gate leaves the queries of a waiting container to weir's filters, and lets those of the resolver pass", async (context) => {
  const [gate, resolvers] = [new Gate(bpffs.path), new DockerResolvers(object.maps)];
  const { sandbox } = second;
  context.after(() => (detachResolver(sandbox.namespace), resolvers.close(), gate.remove()));
  admit(first);
  gate.write();
  resolvers.attach(sandbox.namespace, { endpointId: 1, guarded: 'none' });
  assert.ok(await reachesServer(sandbox));
  assert.ok(await reachesServer(sandbox, () => openToDocker(resolvers.ownSockets, sandbox.namespace)));
});

test('a gate that has lost its program for DNS is not intact until it is written again', () => {
  const gate = new Gate(bpffs.path);
  gate.write();
  detachQueryGate(bpffs.path);
  assert.equal(gate.isIntact, false);
  gate.write();
  assert.deepEqual([gate.isIntact, hasQueryGate(bpffs.path)], [true, true]);
  gate.remove();
});

test('the gate outlasts its process, and the next one replaces it', () => {
  for (const _ of [1, 2]) {
    leaveGate();
    assert.equal(new Set(gateTables().map(({ table }) => table)).size, 1);
  }
  new Gate(bpffs.path).remove();
});

test(
  'the boot writes no gate in front of containers that run without one',
  needsLinux('5.12', 'held tables'),
  () => {
    admit(first);
    assert.deepEqual([gateAtBoot(config), Gate.exists], [false, false]);
    admit(first, second);
    assert.deepEqual([gateAtBoot(config), Gate.exists], [true, true]);
  },
);

test('lifting the gate forgets the addresses of ended containers, and keeps those of running ones', () => {
  const { bridged, port } = object.maps;
  for (const [at, ifindex] of [first.ifindex, 9_999].entries()) {
    bridged.set(`172.18.0.${at}`, endpointOf(web, ifindex));
    port.set({ mac: web.mac, network: at }, ifindex);
  }
  leaveGate();
  liftGate(bpffs.path);
  assert.deepEqual(
    [Gate.exists, Array.from(bridged.entries(), ([address]) => address)],
    [false, ['172.18.0.0']],
  );
  assert.deepEqual(
    Array.from(port.entries(), ([, ifindex]) => ifindex),
    [first.ifindex],
  );
});

test("releasing the bridges frees the ports, and gives DNS back to Docker only in the containers on Docker's ports", () => {
  const resolvers = new DockerResolvers(object.maps);
  const filtered = (): boolean[] =>
    [first, ofLxc].map(({ sandbox }) => inNetworkNamespace(sandbox.namespace, () => hasClsact(1, 'ingress')));
  for (const { sandbox } of [first, ofLxc])
    resolvers.attach(sandbox.namespace, { endpointId: 1, guarded: 'lists' });
  resolvers.close();
  admit();
  assert.deepEqual([releaseBridges(bpffs.path), filtered()], [false, [true, true]]);
  admit(first);
  assert.deepEqual([releaseBridges(bpffs.path), filtered()], [true, [false, true]]);
  assert.notEqual(netlink.link(first.name)?.group, ADMITTED);
  leaveGate();
  assert.deepEqual([releaseBridges(bpffs.path), Gate.exists], [true, false]);
});

test('without held tables, the gate is an ordinary table that is intact until one of its rules is missing', (t) => {
  const claim = t.mock.method(NftTable.prototype, 'claim', () => false);
  const gate = new Gate(bpffs.path);
  const tables = (): string[] => [...new Set(gateTables().map(({ table }) => table))];
  gate.write();
  assert.deepEqual([tables(), gate.isIntact], [[GATE_TABLE], true]);
  run(`nft flush chain bridge ${GATE_TABLE} waiting`);
  assert.equal(gate.isIntact, false);
  gate.write();
  assert.equal(gate.isIntact, true);
  claim.mock.restore();
  leaveGate();
  assert.equal(tables().length, 1);
  assert.deepEqual([gate.remove(), Gate.exists], [true, false]);
});

test("removing weir unpins the links of Docker's ports alone, and reports only what it has found", async () => {
  const links = `${bpffs.path}/weir/links`;
  mkdirSync(links, { recursive: true });
  const pins = [`${links}/${second.name}-ingress`, `${links}/${ofLxc.name}-ingress`];
  for (const pin of pins) symlinkSync('/none', pin);
  const cleanUp = async () =>
    bridgesFeature.cleanUp?.(sketchOf<Parameters<NonNullable<typeof bridgesFeature.cleanUp>>[0]>(config));
  assert.deepEqual([await cleanUp(), readdirSync(links)], [[], [basename(pins[1]!)]]);
  leaveGate();
  assert.deepEqual(await cleanUp(), ["programs and gate on Docker's bridges removed"]);
  rmSync(pins[1]!);
});

test("Docker's records are those of the running dockerd, and each write of its database is reported", async (t) => {
  let writes = 0;
  const state = new DockerState(() => writes++);
  assert.equal(state.read(), undefined);
  // The data folder is found by the name of a process in this network namespace, and by a file that it has open.
  const folder = new FakeDockerFolder();
  const database = `${folder.path}/network/files/local-kv.db`;
  folder.write('volumes/metadata.db', '');
  symlinkSync('/bin/sleep', `${folder.path}/dockerd`);
  const fd = openSync(`${folder.path}/volumes/metadata.db`, 'r');
  const dockerd = spawn(`${folder.path}/dockerd`, ['600'], {
    argv0: 'sleep',
    stdio: [fd, 'ignore', 'ignore'],
  });
  t.after(() => (state.close(), closeSync(fd), dockerd.kill()));
  await until('the folder is found', () => dockerFolder() !== undefined);
  assert.throws(() => state.read(), { code: 'BRIDGES_UNREADABLE' });
  writeFileSync(database, gunzipSync(readFileSync(RECORDS)));
  await until('the write is reported', () => writes > 0);
  assert.equal(state.read()?.bridges[0]?.name, 'shop');
  requireSupport({ verify: () => {} });
  assert.doesNotMatch(execFileSync('nft', ['list', 'tables'], { encoding: 'utf8' }), /weir-probe/);
  rmSync(database);
  assert.equal(state.read(), undefined);
  dockerd.kill();
  await once(dockerd, 'exit');
  assert.equal(state.read(), undefined);
});
