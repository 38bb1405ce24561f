/** Tests probes between hosts: on each path of containers, with broken networks, restarts and reboots. */
import assert from 'node:assert/strict';
import { after, type TestContext } from 'node:test';
import type { api } from '../../base/core/index.ts';
import { stopProcess } from '../support/stop.ts';
import { ClusterLab } from './cluster-lab.ts';
import { healthLine, otherHost, startSite, stateOfBackend, timed } from './health-lab.ts';
import type { LabHost } from './host.ts';
import { lab } from './lab-test.ts';
import { sleep, until } from './run.ts';

const FINE = /^1 of 1 other hosts answer$/;
/** Longer than it takes to find an unreachable host. */
const QUIET_MS = 3_500;

let cluster: ClusterLab;
let other: LabHost;

const health = lab(
  async () => {
    cluster = await ClusterLab.start('health1', 'health2');
    return cluster.hosts[0]!;
  },
  async (host) => {
    other = cluster.hosts[1]!;
    await cluster.prepare();
    await startSite(cluster);
    await until('the other host is a backend', async () => (await stateOfBackend(host)) === 'healthy');
  },
);
after(() => cluster[Symbol.asyncDispose]());

function reports(context: TestContext, host: LabHost, pattern: RegExp): Promise<void> {
  return timed(context, `the status has ${pattern}`, async () => pattern.test(await healthLine(host)));
}

function becomes(context: TestContext, host: LabHost, state: string): Promise<void> {
  return timed(context, `the backend is ${state}`, async () => (await stateOfBackend(host)) === state);
}

async function withRule(host: LabHost, rule: string, body: () => Promise<void>): Promise<void> {
  await host.run(['iptables', '-A', 'INPUT', ...rule.split(' ')]);
  try {
    await body();
  } finally {
    await host.run(['iptables', '-D', 'INPUT', ...rule.split(' ')]);
  }
}

async function restartAll(...flags: string[]): Promise<void> {
  for (const index of cluster.hosts.keys()) await cluster.restartAgent(index, [...cluster.flags, ...flags]);
}

async function isHealthy(host: LabHost, mtu = 1500): Promise<boolean> {
  const { code, pathMtu } = await otherHost(host);
  return code === 0 && pathMtu === mtu;
}

health.test('shows latency, path MTU and ports of a healthy host', async (host) => {
  await until('the path is checked', () => isHealthy(host));
  const text = await host.weir('health');
  assert.match(text, /node2 +192\.168\.80\.2 +reachable +\d+\.\d\d ms +1500 +open: 8472\/udp 2482\/tcp/);
  assert.match(await host.weir('metrics', 'list'), /weir_node_reachable.*node2.* 1\n/);
});

health.test('names a blocked tunnel port on both hosts', async (host, context) => {
  await withRule(other, '-p udp --dport 8472 -j DROP', async () => {
    await reports(context, host, /node2 \(192\.168\.80\.2\) is up, but UDP port 8472 is blocked: allow/);
    await reports(context, other, /node1 .* UDP port 8472 is blocked/);
    assert.equal((await otherHost(host)).code, 1);
    assert.equal(await stateOfBackend(host), 'unhealthy');
  });
  await reports(context, host, FINE);
});

for (const target of ['DROP', 'REJECT'])
  health.test(`names the port of the agent if a firewall has ${target} for it`, async (host, context) => {
    await withRule(other, `-p tcp --dport 2482 -j ${target}`, async () => {
      await reports(context, host, /TCP port 2482 of host node2 .* is blocked/);
      assert.equal((await otherHost(host)).code, 1);
      assert.equal(await stateOfBackend(host), 'healthy');
    });
    await reports(context, host, FINE);
  });

health.test(
  'names the MTU of a path that drops large packets, and the advice fixes it',
  async (host, context) => {
    const setMtu = (mtu: string): Promise<string[]> =>
      Promise.all(cluster.hosts.map((each) => each.run(['ip', 'link', 'set', 'eth0', 'mtu', mtu])));
    await withRule(other, '-m length --length 1401:1500 -j DROP', async () => {
      await reports(context, host, /node2 .* drops packets above 1400 bytes, but the MTU is 1500/);
      assert.equal(await stateOfBackend(host), 'healthy');
      await setMtu('1400');
      await until('the path is fine', () => isHealthy(host, 1400));
    });
    await setMtu('9000');
    await reports(context, host, /drops packets above 150\d bytes, but the MTU is 9000/);
    await setMtu('1500');
    await reports(context, host, FINE);
  },
);

health.test(
  'a host keeps its traffic while its agent is away, or that of this host is stalled',
  async (host) => {
    await other.killAgent();
    await stopProcess(host.agentPid);
    await sleep(QUIET_MS);
    const before = host.agentLog();
    process.kill(host.agentPid, 'SIGCONT');
    await sleep(QUIET_MS);
    assert.equal(await stateOfBackend(host), 'healthy');
    await cluster.startAgent(1);
    await until('the host is healthy', () => isHealthy(host));
    assert.doesNotMatch(host.agentLog().split(before.split('\n').at(-1)!).at(-1)!, /does not answer: its/);
  },
);

health.test('with encryption, names the port of WireGuard and the MTU', async (host, context) => {
  await host.weir('cluster', 'encryption', 'on');
  await until('the path is checked', () => isHealthy(host));
  const port = (await otherHost(host)).ports[0]?.port;
  assert.ok(port === 8473 || port === 8474, `port ${port}`);
  await withRule(other, '-m length --length 1401:1500 -j DROP', () =>
    reports(context, host, /drops packets above 13[89]\d bytes, but the MTU is 1500/),
  );
  await withRule(other, `-p udp --dport ${port} -j DROP`, () =>
    reports(context, host, new RegExp(`is up, but UDP port ${port} is blocked`)),
  );
  await becomes(context, host, 'healthy');
  await host.weir('cluster', 'encryption', 'off');
});

for (const flags of [
  ['--tunnel', 'direct'],
  ['--routing', 'native'],
])
  health.test(
    `with ${flags.join(' ')}, probes bypass the firewall as containers do`,
    async (host, context) => {
      await restartAll(...flags);
      await withRule(other, '-p udp --dport 8472 -j DROP', async () => {
        await sleep(QUIET_MS);
        await until('the host is healthy', () => isHealthy(host));
        await cluster.segment.disconnect(other.machine);
        await becomes(context, host, 'unhealthy');
        await cluster.segment.reconnect(other.machine);
        await becomes(context, host, 'healthy');
      });
    },
  );

health.test(
  'without etcd, a dead host is out of use, also after a restart of the agent',
  async (host, context) => {
    await restartAll();
    await reports(context, host, FINE);
    cluster.killEtcd();
    await cluster.segment.disconnect(other.machine);
    await becomes(context, host, 'unhealthy');
    await reports(context, host, /node2 .* is down or cut off/);
    await cluster.restartAgent(0);
    assert.equal(await stateOfBackend(host), 'unhealthy');
    await cluster.segment.reconnect(other.machine);
    await becomes(context, host, 'healthy');
    const nodes = await host.weirJson<api.Node[]>('node', 'list');
    assert.equal(nodes.find(({ name }) => name === 'node2')?.state, 'ready');
  },
);

health.test(
  'after a reboot, containers of a host are used only if it publishes them again',
  async (host, context) => {
    await withRule(host, '-p tcp --dport 2482 -j DROP', async () => {
      await other.killAgent();
      await other.run(['sh', '-c', 'rm -r /sys/fs/bpf/weir && ip link del weir-vxlan']);
      await reports(context, host, /node2 .* is up, but weir does not answer there/);
      await cluster.startAgent(1);
      await reports(context, host, FINE);
      assert.equal(await stateOfBackend(host), 'unhealthy');
    });
    await becomes(context, host, 'healthy');
  },
);
