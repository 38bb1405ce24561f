/** Hosts that join and leave a cluster in a mesh, and clusters that disconnect. Both clusters have weir's own etcd. */
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import type { LabHost } from '../host.ts';
import type { api } from '../lab-test.ts';
import { Guest } from '../mesh-guest.ts';
import { MeshLab } from '../mesh-lab.ts';
import { until } from '../run.ts';

const lab = await MeshLab.start(
  [
    { name: 'eu', hosts: 2 },
    { name: 'us', hosts: 2, isBehindNat: true },
  ],
  { isWithoutDocker: true, hasOwnEtcd: true },
);
const [eu, us] = [lab.site('eu'), lab.site('us')];
const [second, leaver] = [eu.hosts[1]!, us.hosts[1]!];
const near: Guest[] = [];
const far: Guest[] = [];

/** Returns what a host still has of the clusters with these ranges. */
async function remainsOn(host: LabHost, ranges = /.*(10\.221\.|cluster eu).*/g): Promise<string[]> {
  const { stdout } = await host.attemptWeir('bpf', 'ipcache', 'list');
  const devices = await host.run(['ip', '-brief', 'link']);
  return [...(stdout.match(ranges) ?? []), ...(devices.match(/weir-wgmesh/) ?? [])];
}

async function untilForgotten(hosts: readonly LabHost[], peer: string): Promise<void> {
  const entries = new RegExp(`.*cluster ${peer}.*`, 'g');
  for (const host of hosts)
    await until(
      `${host.machine.name} has nothing of ${peer}`,
      async () => (await remainsOn(host, entries)).length === 0,
    );
}

async function untilAllReach(): Promise<void> {
  await Promise.all([
    ...near.map((each) => each.untilReaches(...far)),
    ...far.map((each) => each.untilReaches(...near)),
  ]);
}

async function untilNoConnections(guests: readonly Guest[], range: string): Promise<void> {
  for (const guest of guests)
    await until(
      `${guest.name} has no connection with ${range}`,
      async () => !(await guest.connections()).includes(range),
    );
}

function disconnect(host: LabHost, name: string): Promise<api.MeshDisconnection> {
  return host.weirJson<api.MeshDisconnection>('mesh', 'disconnect', name);
}

before(async () => {
  await second.weir('cluster', 'leave');
  await lab.init();
  await us.host.weir('mesh', 'connect', await lab.token('eu'));
  await lab.createNetwork('shop', '--ipv6');
  near.push(await Guest.start(eu.host, 'eu1'));
  far.push(await Guest.start(us.host, 'us1'), await Guest.start(leaver, 'us2'));
  await untilAllReach();
});
after(() => lab[Symbol.asyncDispose]());

test('a host that joins later takes part in the mesh', async () => {
  const [, token = ''] = /cluster join (\S+)/.exec(await eu.host.weir('cluster', 'token')) ?? [];
  await second.weir('cluster', 'join', token);
  await lab.untilState('eu', 'us', 'connected');
  near.push(await Guest.start(second, 'eu2'));
  await untilAllReach();
});

test('disconnect ends the connections on all hosts of both clusters, and they can connect again', async () => {
  const inside = await near[0]!.talkTo(near[1]!);
  const talks = [await near[1]!.talkTo(far[1]!), await far[0]!.talkTo(near[0]!)];
  assert.notDeepEqual(await remainsOn(second, /cluster us/g), ['weir-wgmesh']);
  assert.equal((await disconnect(second, 'us')).isMutual, true);
  await untilNoConnections(near, '10.222.');
  await untilNoConnections(far, '10.221.');
  await until('the clients have noticed it', async () => talks.every((talk) => talk.hasEnded()));
  await untilForgotten(eu.hosts, 'us');
  await untilForgotten(us.hosts, 'eu');
  assert.deepEqual(await leaver.weirJson('mesh', 'status'), []);
  await lab.connect('eu', 'us');
  await untilAllReach();
  await inside.end();
});

test('disconnect ends the connections while the other cluster is down, and they can connect again', async () => {
  const inside = await near[0]!.talkTo(near[1]!);
  await near[1]!.talkTo(far[1]!);
  await far[0]!.talkTo(near[0]!);
  await us.cut();
  assert.equal((await disconnect(eu.host, 'us')).isMutual, false);
  await untilNoConnections(near, '10.222.');
  await untilForgotten(eu.hosts, 'us');
  // as after a long outage; otherwise TCP may still deliver the farewell
  for (const host of us.hosts) await host.run(['ss', '--kill', 'dport = :2483 or sport = :2483']);
  await us.restore();
  assert.equal(await far[0]!.get(near[0]!.ipv4), '');
  await assert.rejects(lab.connect('eu', 'us'), /run `weir mesh disconnect eu` in cluster us/);
  await disconnect(us.host, 'eu');
  await untilNoConnections(far, '10.221.');
  await lab.connect('eu', 'us');
  await untilAllReach();
  await inside.end();
});

test('a host that leaves its cluster keeps nothing of the mesh', async () => {
  const gone = far.pop()!;
  const talk = await near[1]!.talkTo(far[0]!);
  await gone.remove();
  await leaver.weir('cluster', 'leave');
  await until('nothing remains', async () => (await remainsOn(leaver)).length === 0);
  assert.doesNotMatch(await leaver.run(['ls', '/var/lib/weir']), /mesh/);
  assert.doesNotMatch(await leaver.run(['ss', '-Hltun']), /:2483|:8475/);
  assert.doesNotMatch(await leaver.run(['ip', 'route']), /10\.221\./);
  await lab.untilState('eu', 'us', 'connected');
  for (const host of eu.hosts)
    await until(
      'the host has one peer',
      async () => !(await host.run(['wg', 'show', 'weir-wgmesh', 'peers'])).includes('\n'),
    );
  await talk.end();
});

test('weir cleanup removes the device, the key and the routes', async () => {
  await second.killAgent();
  await second.weir('cleanup');
  assert.deepEqual(await remainsOn(second), []);
  assert.doesNotMatch(await second.run(['ls', '/var/lib/weir']), /mesh/);
  assert.doesNotMatch(await second.run(['sh', '-c', 'ip route; ip -6 route']), /unreachable/);
  await until('the port is free', async () => !(await second.run(['ss', '-Hlun'])).includes(':8475'));
});
