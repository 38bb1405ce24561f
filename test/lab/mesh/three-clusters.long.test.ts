/**
 * Three clusters under faults. `eu` is encrypted inside, and connected with `us` and `ap`. These two are behind NAT, and have
 * the same host addresses.
 */
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { SECRET } from '../encrypted-lab.ts';
import type { LabHost } from '../host.ts';
import { Guest } from '../mesh-guest.ts';
import { MeshLab } from '../mesh-lab.ts';
import type { MeshSite } from '../mesh-site.ts';
import { until } from '../run.ts';

const METRICS = '127.0.0.1:9962';
const SERVICE = 'weir.service=store:80';
/** Separates a host from its own cluster, too. */
const LOST = `table inet lost {
  chain in { type filter hook ingress device eth0 priority 0; policy drop; }
  chain out { type filter hook postrouting priority 0; oifname eth0 drop; }
}`;
const lab = await MeshLab.start(
  [
    { name: 'eu', hosts: 2 },
    { name: 'us', hosts: 2, isBehindNat: true },
    { name: 'ap', isBehindNat: true },
  ],
  { isWithoutDocker: true, agentFlags: ['--metrics-listen', METRICS] },
);
const [eu, us, ap] = [lab.site('eu'), lab.site('us'), lab.site('ap')];
/** One on each host. Those on the second hosts are the backends of the service. */
const guests = new Map<LabHost, Guest>();

function on(site: MeshSite, index: number): Guest {
  return guests.get(site.hosts[index]!)!;
}

async function startGuest(site: MeshSite, index: number): Promise<void> {
  const host = site.hosts[index]!;
  guests.set(host, await Guest.start(host, `${site.name}${index + 1}`, ...(index === 1 ? [SERVICE] : [])));
}

/** Waits until all containers of connected clusters reach each other, and no host has a fault. */
async function untilWhole(): Promise<void> {
  const far = [on(us, 0), on(us, 1), on(ap, 0)];
  const near = [on(eu, 0), on(eu, 1)];
  await Promise.all(near.map((guest) => guest.untilReaches(...far)));
  await Promise.all(far.map((guest) => guest.untilReaches(...near)));
  for (const { host } of lab.sites)
    await until('no fault is left', async () => (await host.attemptWeir('mesh', 'status')).code === 0);
}

/** Waits until `weir mesh status`, `weir status` and the metric of a host name a fault. */
async function untilNamed(host: LabHost, text: RegExp, series: RegExp): Promise<void> {
  const curl = ['curl', '-s', '--noproxy', '*', `http://${METRICS}/metrics`];
  await until(`the metric has ${series.source}`, async () =>
    new RegExp(`^weir_mesh_fault\\{${series.source}.* 1$`, 'm').test(await host.run(curl)),
  );
  for (const command of [['mesh', 'status'], ['status']])
    await until(`${command.join(' ')} has ${text.source}`, async () =>
      text.test((await host.attemptWeir(...command)).stdout),
    );
}

/** Defines a test in which a connection inside `spared`, and one between `ap` and `eu`, outlast a fault and its repair. */
function testFault(title: string, spared: MeshSite, body: () => Promise<void>): void {
  test(title, async () => {
    const talks = [await on(spared, 0).talkTo(on(spared, 1)), await on(ap, 0).talkTo(on(eu, 0))];
    try {
      await body();
      await untilWhole();
    } catch (error) {
      for (const { host } of lab.sites) console.error((await host.attemptWeir('mesh', 'status')).stdout);
      console.error(lab.agentLogs(10));
      for (const site of lab.sites) await site.restore();
      throw error;
    }
    for (const talk of talks) await talk.end();
  });
}

function untilBackend(client: Guest, name: string): Promise<boolean> {
  return until(`${name} is the backend`, async () => (await client.get('store.weir', '/', 0.3)) === name);
}

before(async () => {
  await eu.host.weir('cluster', 'encryption', 'on');
  await lab.init();
  await lab.connect('eu', 'us');
  await lab.connect('eu', 'ap');
  await lab.createNetwork('shop', '--ipv6');
  for (const site of lab.sites) for (const index of site.hosts.keys()) await startGuest(site, index);
});
after(() => lab[Symbol.asyncDispose]());

test('all hosts of connected clusters carry traffic, and nothing is in the clear', async () => {
  const end = await lab.capture('eu');
  await untilWhole();
  for (const far of [on(us, 1), on(ap, 0)])
    assert.deepEqual(
      [await far.downloads(on(eu, 1).ipv4), await on(eu, 1).downloads(far.ipv6)],
      [true, true],
    );
  const packets = await end();
  assert.ok(packets.length > 1_000_000);
  for (const text of [SECRET, 'HTTP/1.', 'shop', 'store']) assert.ok(!packets.includes(text), text);
});

test('two clusters that are connected with the same one do not see each other', async () => {
  const answers = [on(us, 0).ipv4, on(us, 0).ipv6, 'us1.us.weir'].map((to) => on(ap, 0).get(to));
  assert.deepEqual(await Promise.all([...answers, on(us, 0).get(on(ap, 0).ipv4)]), ['', '', '', '']);
  assert.doesNotMatch(await ap.host.weir('ip', 'list'), /10\.222\./);
  assert.equal(await on(ap, 0).get('store.weir'), 'eu2');
});

testFault('a cluster replaces its keys while traffic flows', us, async () => {
  const talk = await on(us, 1).talkTo(on(eu, 1));
  await eu.host.weir('cluster', 'encryption', 'rotate');
  await talk.end();
});

testFault('a service uses the other cluster while the host of its backend is lost', us, async () => {
  await untilBackend(on(eu, 0), 'eu2');
  await eu.hosts[1]!.run(['nft', LOST]);
  await untilBackend(on(eu, 0), 'us2');
  await untilNamed(
    us.host,
    /host node2 \(192.168.81.2\) of cluster eu .*UDP port 8475/,
    /cluster="eu",host="node2",port="8475"/,
  );
  assert.equal(await on(ap, 0).get('store.weir'), '');
  await eu.hosts[1]!.run(['nft', 'delete table inet lost']);
  await untilBackend(on(eu, 0), 'eu2');
  await untilBackend(on(ap, 0), 'eu2');
});

testFault('a host behind NAT is cut off', eu, async () => {
  await us.cut({ host: 1 });
  await untilNamed(
    eu.hosts[1]!,
    /host node2 \(192.168.80.2\) of cluster us .*UDP port 8475/,
    /cluster="us",host="node2",port="8475"/,
  );
  assert.equal(await on(eu, 1).get(on(us, 0).ipv4), 'us1');
  await us.restore();
});

testFault('UDP port 8475 is closed', us, async () => {
  await us.cut({ port: 8475 });
  await untilNamed(
    us.host,
    /node1 .* of cluster eu .*UDP port 8475/,
    /cluster="eu",host="node1",port="8475"/,
  );
  await untilNamed(
    eu.host,
    /node1 .* of cluster us .*UDP port 8475/,
    /cluster="us",host="node1",port="8475"/,
  );
  await lab.untilState('eu', 'us', 'unreachable');
  await us.restore();
});

testFault('TCP port 2483 is closed, and known containers stay reachable', eu, async () => {
  const talk = await on(eu, 1).talkTo(on(us, 1));
  await us.cut({ port: 2483 });
  await untilNamed(
    us.host,
    /TCP port 2483 of host node1 .* cluster eu/,
    /cluster="eu",host="node1",port="2483"/,
  );
  await untilNamed(
    eu.host,
    /TCP port 2483 of host node2 .* cluster us/,
    /cluster="us",host="node2",port="2483"/,
  );
  await on(eu, 0).untilReaches(on(us, 1));
  const late = await Guest.start(us.host, 'late');
  await us.restore();
  await on(eu, 1).untilReaches(late);
  await talk.end();
});

testFault('etcd of one cluster stops', eu, async () => {
  const talk = await on(eu, 1).talkTo(on(us, 1));
  await us.killEtcd();
  await untilNamed(
    eu.host,
    /etcd of cluster us \(192.168.80.9:2379\)/,
    /cluster="us",host="node.",port="2379"/,
  );
  await us.host.killAgent();
  await us.startAgent();
  await on(eu, 0).untilReaches(on(us, 0), on(us, 1));
  await us.startEtcd();
  await talk.end();
});

for (const [site, other] of [
  [eu, us],
  [us, eu],
] as const) {
  const host = site.hosts[1]!;

  testFault(`an agent of ${site.name} restarts`, other, async () => {
    const talk = await on(other, 0).talkTo(on(site, 1));
    await host.killAgent();
    await untilNamed(
      other.host,
      new RegExp(`host node2 .* of cluster ${site.name} has no agent on TCP port 2483`),
      new RegExp(`cluster="${site.name}",host="node2",port="2483"`),
    );
    await site.startAgent(1);
    await untilWhole();
    await talk.end();
  });

  testFault(`the device of a host of ${site.name} is deleted`, other, async () => {
    await host.run(['ip', 'link', 'delete', 'weir-wgmesh']);
  });

  testFault(`wireguard-go ends on a host of ${site.name}`, other, async () => {
    // with the kernel's WireGuard there is no such process
    const [, pid] = /weir-wgmesh\.sock.*pid=(\d+)/.exec(await host.run(['ss', '-Hxlp'])) ?? [];
    if (pid !== undefined) process.kill(Number(pid), 'SIGKILL');
  });

  testFault(`a host of ${site.name} reboots`, other, async () => {
    await host.reboot();
    await untilNamed(
      other.host,
      new RegExp(`host node2 .* of cluster ${site.name} .*UDP port 8475`),
      new RegExp(`cluster="${site.name}",host="node2",port="8475"`),
    );
    await site.startAgent(1);
    await startGuest(site, 1);
  });
}
