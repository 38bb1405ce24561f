/** Breaks the way through the proxies from outside. The status has to name the cause until the agent has repaired it. */
import assert from 'node:assert/strict';
import { variants } from '../support/long.ts';
import { stopProcess } from '../support/stop.ts';
import { callApi, statusOf } from './api.ts';
import { start } from './containers.ts';
import { PLUGIN_FOLDER } from './driver.ts';
import type { LabHost } from './host.ts';
import { create } from './network-tests.ts';
import { pidsOfProxy } from './proxies.ts';
import { until } from './run.ts';
import { scene } from './scene.ts';
import { Client, type Place, placeOf } from './sockets.ts';

let app: Place;
let web: string;

const status = scene('restarts', async (host) => {
  await create(host, 'shop');
  await start(host, 'app', { network: 'shop', command: ['sleep', '1d'] });
  web = await start(host, 'web', { network: 'shop', labels: ['weir.ingress=app:80 GET /'] });
  app = await placeOf(host, 'app');
  await expectRecovery(host);
});

/** Returns the lines of the status that are failures. */
async function failuresOf(host: LabHost): Promise<string> {
  const { components } = await statusOf(host);
  return Object.entries(components)
    .flatMap(([name, { state, message }]) => (state === 'failure' ? `${name}: ${message}` : []))
    .join('\n');
}

/** As soon as the status has no failure, the rule has to work. */
async function expectRecovery(host: LabHost): Promise<void> {
  await until('the status has no failure', async () => (await failuresOf(host)) === '');
  using client = new Client(app, web, 80);
  assert.deepEqual([await client.get('/'), await client.get('/a')], ['200 web', '403 Access denied']);
}

function proxyOf(host: LabHost): number {
  return pidsOfProxy(host, 'haproxy')[0]!;
}

status.test('weir status causes no error in the log of dockerd', async (host) => {
  await statusOf(host);
  assert.doesNotMatch(host.dockerdLog(10_000), /not a swarm manager/);
});

status.test('a proxy that does not answer is replaced, and the status says so', async (host) => {
  const pid = proxyOf(host);
  await stopProcess(pid);
  // the agent may be before, in or after its repair
  const reports = /^requests: +(Failure|Warning) .*(the HTTP proxy is stopped|stopped answering)/m;
  assert.match((await host.attemptWeir('status')).stdout, reports);
  await until('another proxy runs', async () => ![pid, undefined].includes(proxyOf(host)));
  await expectRecovery(host);
  assert.match(await host.attemptWeir('status').then(({ stdout }) => stdout), /stopped answering \d+ s ago/);
});

status.test.long(
  'a proxy that has closed its listeners is a failure until the agent replaces it',
  async (host) => {
    const pid = proxyOf(host);
    process.kill(pid, 'SIGUSR1');
    await until(
      'the status has the cause',
      async () => /proxy does not listen/.test(await failuresOf(host)) || proxyOf(host) !== pid,
    );
    await until('another proxy runs', async () => proxyOf(host) !== pid, 180_000);
    await expectRecovery(host);
  },
);

/** `$1` is the network namespace of the proxy. Linux reports none of these changes to the agent. */
const DAMAGES = [
  ['tc filter delete dev weirl7 ingress', /device weirl7: the programs are not attached/],
  ['nsenter --net=$1 tc filter delete dev weirl7p ingress', /device weirl7p: the programs are not/],
  ['nsenter --net=$1 ip route flush table 100', /behind device weirl7 has lost its routes/],
  ['ip address flush dev weirl7', /device weirl7 has lost its address/],
] as const;

for (const [command, cause] of variants(DAMAGES))
  status.test(
    `after \`${command}\`, the status names the cause or the agent has repaired it`,
    async (host) => {
      await host.run(['sh', '-c', command, 'sh', `/proc/${proxyOf(host)}/ns/net`]);
      const failures = await failuresOf(host);
      // The line `datapath` starts the repair, which may have ended before the line `requests` is written.
      if (failures !== '') assert.match(failures, cause);
      await expectRecovery(host);
      assert.match(await host.run(['ip', '-4', 'address', 'show', 'weirl7']), /inet /);
    },
  );

status.test('a repair that keeps failing is a failure with its reason, until it succeeds', async (host) => {
  // without its qdisc, the device gets no program
  await host.run([
    'sh',
    '-ec',
    'printf "qdisc delete dev weirl7 clsact\\nqdisc add dev weirl7 ingress\\nfilter add dev weirl7 ingress prio 1 u32 match u32 0 0\\n" | tc -batch -',
  ]);
  await until('the status has the failing repair', async () =>
    /^tasks: cannot repair the device to the proxies, trying again: attach program/m.test(
      await failuresOf(host),
    ),
  );
  await host.run(['tc', 'qdisc', 'delete', 'dev', 'weirl7', 'ingress']);
  await expectRecovery(host);
});

status.test('programs that were detached from containers are attached again', async (host) => {
  const detach = `rm -f /sys/fs/bpf/weir/links/*
    for device in weir1 weir2; do tc qdisc delete dev $device clsact || true; done`;
  await host.run(['sh', '-c', detach]);
  await expectRecovery(host);
});

status.test('the device of the DNS proxy is created again after its deletion', async (host) => {
  await host.run(['ip', 'link', 'delete', 'weirdns']);
  await until(
    'the device exists',
    async () => (await host.attempt(['ip', 'link', 'show', 'weirdns'])).code === 0,
  );
  await expectRecovery(host);
});

status.test.long(
  'of two commands that create a cluster at the same time, the second is refused',
  async (host, context) => {
    if (PLUGIN_FOLDER !== '') return context.skip('the plugin has no etcd');
    await host.run([
      'sh',
      '-ec',
      'ip link add eth0 type veth peer eth1; ip link set eth0 up; ip link set eth1 up; ip address add 10.0.2.1/24 dev eth0',
    ]);
    const init = (): Promise<string> =>
      callApi(host, '/v1/cluster?address=10.0.2.1', undefined, 'POST').then(() => 'created', String);
    const [first, second] = (await Promise.all([init(), init()])).toSorted();
    assert.match(`${first} ${second}`, /CLUSTER_EXISTS.* created$/s);
  },
);
