/**
 * Three hosts of one cluster that weir manages: partitions, killed agents and a stopped store, while containers start and stop
 * and the policy changes.
 */
import assert from 'node:assert/strict';
import { after } from 'node:test';
import type { api } from '../../base/core/index.ts';
import { sized } from '../../base/core/long.test-support.ts';
import { callApi } from './api.ts';
import { ClusterLab } from './cluster-lab.ts';
import { disagreement } from './cluster-state.ts';
import { compile } from './compile.ts';
import { importLabImage, reachable, start } from './containers.ts';
import { createOnAll } from './network-tests.ts';
import type { LabHost } from './host.ts';
import { lab } from './lab-test.ts';
import { finish, sendCommand } from './probe.ts';
import type { Tally } from './probe.ts';
import { run, sleep, until } from './run.ts';

const ROUNDS = sized(2, 2, 100);
const KILLS = sized(1, 1, 50);
const OUTAGE_MS = sized(3_000, 3_000, 600_000);
/** The pause of each client of `talk`. Its server forks for a connection, so 500 a second would take a fifth of a core. */
const PAUSE_US: Record<string, string> = { stream: '2000', connect: '10000' };
const NETWORK = 'churn';
const COLORS = ['red', 'blue'] as const;
const PORT = 9000;
const SERVE = `echo here >/www/index.html; httpd -p 80 -h /www; exec probe receive ${PORT}`;

let cluster: ClusterLab;
let hosts: readonly LabHost[];
/** Address of the container `target` on each host. */
const targets: string[] = [];

const churn = lab(
  async () => {
    cluster = await ClusterLab.start('churn1', 'churn2', 'churn3');
    hosts = cluster.hosts;
    return cluster.hosts[0]!;
  },
  async () => {
    await cluster.prepare([]);
    for (const each of hosts) await importLabImage(each, [await compile(each, 'talk')]);
    await cluster.unite();
    await createOnAll(hosts, NETWORK);
    for (const each of hosts) {
      const command = ['sh', '-c', SERVE];
      targets.push(await start(each, 'target', { network: NETWORK, labels: ['role=target'], command }));
      for (const color of COLORS)
        await start(each, color, { network: NETWORK, labels: [`color=${color}`], command: ['sleep', '1d'] });
    }
    await allow('red');
    for (const [index, each] of hosts.entries()) {
      const stream = {
        tag: 'd',
        to: targets[(index + 1) % 3]!,
        port: PORT,
        count: 0,
        intervalUs: 5000,
        fresh: true,
      };
      await start(each, 'stranger', {
        network: NETWORK,
        labels: ['role=stranger'],
        command: sendCommand(stream),
      });
    }
  },
);
after(() => cluster[Symbol.asyncDispose]());

/** Lets only containers of one color connect to the targets. Repeats the import while the cluster elects a leader. */
async function allow(color: string, on: LabHost = hosts[0]!): Promise<void> {
  const rule = {
    endpointSelector: { matchLabels: { role: 'target' } },
    ingress: [{ fromEndpoints: [{ matchLabels: { color } }] }],
  };
  const files = [{ name: 'churn.json', text: JSON.stringify([rule]) }];
  const put = async (): Promise<boolean> => {
    try {
      await callApi(on, '/v1/policy', { files, replaceAll: true }, 'PUT');
      return true;
    } catch {
      return false;
    }
  };
  await until('the policy is changed', put, 30_000);
}

/** Returns the host whose member leads etcd. */
async function leader(): Promise<LabHost> {
  const { members } = await callApi<api.ClusterStatus>(hosts[0]!, '/v1/cluster');
  const url = members.find(({ role }) => role === 'leader')?.url ?? '';
  return hosts[Number(new URL(url).hostname.split('.').at(-1)) - 1]!;
}

function signalEtcd(host: LabHost, name: string): Promise<string> {
  return host.run(['sh', '-c', `kill -${name} $(cat /var/lib/weir/cluster/etcd.pid)`]);
}

/** Starts a container with a new label set, removes an earlier one, and sends from a new one that policy denies. */
async function restartContainers(host: LabHost, round: number): Promise<void> {
  const network = NETWORK;
  const streams = targets.map((to) => ({
    tag: 'n',
    to,
    port: PORT,
    count: 20,
    intervalUs: 1000,
    fresh: true,
  }));
  const command = [
    'sh',
    '-c',
    `${streams.map((each) => sendCommand(each).join(' ')).join(' & ')} & wait; sleep 1d`,
  ];
  await Promise.all([
    start(host, `round${round}`, { network, labels: ['role=stranger', `round=${round}`], command }),
    host.attemptDocker('rm', '-f', `round${round - 1}`),
  ]);
}

/** Returns the time until all hosts agree on containers and policy. */
async function agreed(since: number): Promise<number> {
  let reason: string | undefined;
  try {
    await until(
      'all hosts agree',
      async () => (reason = await disagreement(hosts, NETWORK)) === undefined,
      30_000,
    );
  } catch {
    assert.fail(`the hosts do not agree: ${reason}`);
  }
  return Date.now() - since;
}

/** Fails if a host admits another color than the allowed one. */
async function expectOnly(color: string): Promise<void> {
  const urls = targets.map((address) => `http://${address}`).toSorted();
  const check = async (host: LabHost, from: string): Promise<void> =>
    assert.deepEqual([...(await reachable(host, from, urls))].toSorted(), from === color ? urls : [], from);
  await Promise.all(hosts.flatMap((host) => COLORS.map((from) => check(host, from))));
}

churn.test(
  `${ROUNDS} partitions: no address or identity is given twice, and hosts agree afterwards`,
  async (_host, context) => {
    const times: number[] = [];
    for (let round = 1; round <= ROUNDS; round++) {
      const victim = round % 2 === 1 ? await leader() : hosts[round % 3]!;
      const color = COLORS[round % 2]!;
      await cluster.segment.disconnect(victim.machine);
      try {
        const restarts = hosts.map((host) => restartContainers(host, round));
        await allow(
          color,
          hosts.find((host) => host !== victim),
        );
        await Promise.all(restarts);
      } finally {
        await cluster.segment.reconnect(victim.machine);
      }
      times.push(await agreed(Date.now()));
      await expectOnly(color);
    }
    context.diagnostic(`healed after ${times.toSorted((a, b) => a - b).join(', ')} ms`);
  },
);

churn.test(
  `the store stopped for ${OUTAGE_MS / 1000} s: containers start and stop, and are known afterwards`,
  async () => {
    const end = Date.now() + OUTAGE_MS;
    for (const host of hosts.slice(1)) await signalEtcd(host, 'STOP');
    try {
      for (let round = 1; round === 1 || Date.now() < end; round++) {
        await Promise.all(hosts.map((host) => restartContainers(host, 1000 + round)));
        await sleep(OUTAGE_MS / 100);
      }
    } finally {
      for (const host of hosts.slice(1)) await signalEtcd(host, 'CONT');
    }
    await agreed(Date.now());
  },
);

/** Starts connections from one host to another that detect every lost packet. Returns a function that checks them. */
async function talk(from: LabHost, to: LabHost): Promise<() => Promise<void>> {
  const options = { network: NETWORK, labels: ['role=talker'] };
  const server = await start(to, 'server', { ...options, command: ['talk', 'serve', '9001'] });
  for (const mode of ['stream', 'connect'])
    await start(from, mode, { ...options, command: ['talk', mode, server, '9001', PAUSE_US[mode]!] });
  return async () => {
    for (const mode of ['stream', 'connect']) {
      const { sent, answered } = await finish<{ sent: number; answered: number }>(from, mode);
      assert.ok(sent > 10);
      assert.equal(answered, sent, `${mode}: a connection was lost`);
    }
    await to.docker('rm', '-f', 'server');
  };
}

churn.test(`every agent killed ${KILLS} times: no connection between hosts is lost`, async () => {
  const checks: (() => Promise<void>)[] = [];
  for (const [index, host] of hosts.entries()) checks.push(await talk(host, hosts[(index + 1) % 3]!));
  const killRepeatedly = async (index: number): Promise<void> => {
    for (let round = 0; round < KILLS; round++) {
      await sleep((100 * (round + index)) % 700);
      await cluster.restartAgent(index, []);
    }
  };
  await Promise.all(hosts.map((_, index) => killRepeatedly(index)));
  for (const check of checks) await check();
  await agreed(Date.now());
});

churn.test(
  'an agent that starts without etcd keeps a container of another host that its disk lacks, with its rules',
  async () => {
    const [first, second] = hosts as [LabHost, LabHost];
    const url = `http://${targets[0]}`;
    await allow('red');
    await agreed(Date.now());
    // The store's journal cannot grow any more, so it never gets the new containers.
    const size = await first.run(['stat', '-c', '%s', '/var/lib/weir/store.json.journal']);
    await run(['prlimit', `--pid=${first.agentPid}`, `--fsize=${size.trim()}`]);
    for (const color of COLORS) {
      const labels = [`color=${color}`, 'age=new'];
      await start(second, `new-${color}`, { network: NETWORK, labels, command: ['sleep', '1d'] });
    }
    await until(
      'the new container connects',
      async () => (await reachable(second, 'new-red', [url])).size > 0,
    );
    for (const host of hosts) await signalEtcd(host, 'STOP');
    try {
      await cluster.restartAgent(0, []);
      assert.deepEqual([...(await reachable(second, 'new-red', [url]))], [url]);
      assert.deepEqual([...(await reachable(second, 'new-blue', [url]))], []);
    } finally {
      for (const host of hosts) await signalEtcd(host, 'CONT');
    }
    await agreed(Date.now());
  },
);

churn.test('a host leaves and joins again while containers of the others are connected', async () => {
  const [first, second, third] = hosts as [LabHost, LabHost, LabHost];
  const check = await talk(first, second);
  await third.weir('cluster', 'leave');
  await Promise.all([first, second].map((host) => restartContainers(host, 2000)));
  const [, token = ''] = /cluster join (\S+)/.exec(await first.weir('cluster', 'token')) ?? [];
  await third.weir('cluster', 'join', token);
  await Promise.all(hosts.map((host) => restartContainers(host, 2001)));
  await agreed(Date.now());
  await check();
});

churn.test('no datagram that policy denies has arrived', async () => {
  for (const host of hosts) assert.deepEqual(await finish<Record<string, Tally>>(host, 'target'), {});
});
