/** Upgrades the hosts of a cluster from the previous release, one after the other. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { eventually } from '../../base/core/wait.test-support.ts';
import { peer } from '../support/peers.ts';
import { callApi } from './api.ts';
import type { AgentProcess } from './agent-process.ts';
import { ClusterLab } from './cluster-lab.ts';
import { disagreement } from './cluster-state.ts';
import { compile } from './compile.ts';
import { importLabImage, reaches, start } from './containers.ts';
import type { LabHost } from './host.ts';
import { createOnAll } from './network-tests.ts';
import { finish } from './probe.ts';
import { until } from './run.ts';

/** The pause of each client of `talk`. Its server forks for a connection, so 500 a second would take a fifth of a core. */
const PAUSE_US: Record<string, string> = { stream: '2000', connect: '10000' };
const NETWORK = 'shop';
const FIRST_HOST = '192.168.80.1';
const SERVE = ['talk', 'serve', '9001'];
const MODES = ['stream', 'connect'] as const;
/** A client whose connection is masqueraded, so that it ends if a migration loses its entries. */
const OUTSIDE = 'outside';

/** Lets only containers of one color connect to the servers. */
async function allow(color: string, on: LabHost): Promise<void> {
  const rule = {
    endpointSelector: { matchLabels: { role: 'server' } },
    ingress: [{ fromEndpoints: [{ matchLabels: { color } }] }],
  };
  const files = [{ name: 'upgrade.json', text: JSON.stringify([rule]) }];
  // On a busy machine, etcd may confirm the change too late. Its advice then is to repeat it.
  await eventually(() => callApi(on, '/v1/policy', { files, replaceAll: true }, 'PUT'));
}

async function startAgents(hosts: readonly LabHost[], former: string): Promise<AgentProcess[]> {
  const agents = hosts.map((host, index) =>
    host.spawnAgent(['--node-name', `node${index + 1}`], `${former}/bin/weir`),
  );
  for (const agent of agents) await agent.ready();
  return agents;
}

/** Starts a server on the next host for each host, and clients that detect every lost packet. */
async function connect(hosts: readonly LabHost[]): Promise<string[]> {
  const servers: string[] = [];
  for (const host of hosts) {
    servers.push(await start(host, 'server', { network: NETWORK, labels: ['role=server'], command: SERVE }));
  }
  await start(hosts[0]!, 'published', { network: NETWORK, flags: ['-p', '9002:9001'], command: SERVE });
  for (const host of hosts.slice(1)) {
    const command = ['talk', 'stream', FIRST_HOST, '9002', '2000'];
    await start(host, OUTSIDE, { network: NETWORK, command });
  }
  for (const [index, host] of hosts.entries())
    for (const mode of MODES) {
      const command = ['talk', mode, servers[(index + 1) % hosts.length]!, '9001', PAUSE_US[mode]!];
      await start(host, mode, { network: NETWORK, labels: ['color=red'], command });
    }
  return servers;
}

/** Returns the datapath's counters of each host, which include the drop reasons. */
async function dropsOf(hosts: readonly LabHost[]): Promise<string> {
  const lists = await Promise.all(hosts.map((host) => host.weir('bpf', 'metrics', 'list')));
  return lists.join('\n');
}

test('hosts of a cluster are upgraded one by one without a lost packet', async () => {
  const former = peer('release-9e541de7');
  await using cluster = await ClusterLab.start('upgrade1', 'upgrade2', 'upgrade3');
  const { hosts } = cluster;
  for (const host of hosts) await importLabImage(host, [await compile(host, 'talk')]);
  const agents = await startAgents(hosts, former);
  await cluster.unite();
  await createOnAll(hosts, NETWORK);
  await allow('red', hosts[0]!);
  await connect(hosts);
  for (const [index, host] of hosts.entries()) {
    await agents[index]!.stop();
    await cluster.startAgent(index, []);
    for (const [other, each] of hosts.entries()) {
      const web = await start(each, `web${index}`, { network: NETWORK, labels: [`round=${index}`] });
      const next = hosts[(other + 1) % hosts.length]!;
      await until('a new container is reachable from another host', () => reaches(next, 'server', web));
    }
    await allow('red', host);
    await until('all hosts agree', async () => (await disagreement(hosts, NETWORK)) === undefined, 30_000);
  }
  for (const host of hosts)
    for (const mode of host === hosts[0] ? MODES : [...MODES, OUTSIDE]) {
      const { sent, answered, again } = await finish<Record<'sent' | 'answered' | 'again', number>>(
        host,
        mode,
      );
      assert.ok(sent > 100);
      if (answered === sent && again === 0) continue;
      assert.fail(
        `${mode} on host ${hosts.indexOf(host) + 1}: ${answered} of ${sent} answered, ${again} sent again\n${await dropsOf(hosts)}`,
      );
    }
});
