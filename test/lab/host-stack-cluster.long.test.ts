/** Tests networks of a cluster whose hosts use their stack. */
import assert from 'node:assert/strict';
import { after } from 'node:test';
import { ClusterLab } from './cluster-lab.ts';
import { start } from './containers.ts';
import { encryptionOf } from './encrypted-lab.ts';
import { sh } from './host-stack-lab.ts';
import type { LabHost } from './host.ts';
import { lab } from './lab-test.ts';
import type { LabNamespace } from './namespace.ts';
import { createOnAll } from './network-tests.ts';
import { until } from './run.ts';

const [FIRST, SECOND, CLIENT] = ['192.168.80.1', '192.168.80.2', '192.168.80.67'];
/** Exit codes of curl. */
const CURL = { refused: 7, timeout: 28 } as const;

let cluster: ClusterLab;
let second: LabHost;
let outside: LabNamespace;
const { test } = lab(
  async () => {
    cluster = await ClusterLab.start('stack-first', 'stack-second');
    return cluster.hosts[0]!;
  },
  async (host) => {
    second = cluster.hosts[1]!;
    await cluster.prepare(cluster.flags);
    await createOnAll(cluster.hosts, 'shop');
    outside = await cluster.segment.neighbour('stack-outside', `${CLIENT}/24`);
    const labels = ['weir.service=site:80', 'weir.publish=8080:80'];
    await start(second, 'site', { network: 'shop', labels, flags: ['-p', '8081:80'] });
    await start(host, 'web', { network: 'shop' });
    await until('the port is relayed', async () => (await page(outside, `${FIRST}:8080`)) === 'site');
  },
);
after(() => cluster?.[Symbol.asyncDispose]());

async function page(
  machine: Pick<LabNamespace, 'attempt'>,
  url: string,
  ...prefix: string[]
): Promise<string> {
  return (await machine.attempt([...prefix, 'curl', '-sm3', url])).stdout.trim();
}

/** Returns the command that runs another one in the network namespace of a container. */
async function inside(host: LabHost, name: string): Promise<string[]> {
  return ['nsenter', '-n', '-t', await host.docker('inspect', '-f', '{{.State.Pid}}', name)];
}

async function expectPublishedPorts(host: LabHost): Promise<void> {
  for (const prefix of [[], await inside(host, 'web')])
    for (const port of [8080, 8081]) assert.equal(await page(host, `${SECOND}:${port}`, ...prefix), 'site');
}

test('a host and its containers reach the published ports of another host', expectPublishedPorts);

test('a container reaches a server of another host', async (host) => {
  const server = `http.createServer((_, response) => response.end('second')).listen(8090)`;
  second.machine.background([process.execPath, '-e', server]);
  await until('the server listens', async () => (await page(host, `${SECOND}:8090`)) === 'second');
  assert.equal(await page(host, `${SECOND}:8090`, ...(await inside(host, 'web'))), 'second');
});

test('a backend learns the MTU of the relay’s route to the client', async (host) => {
  const server = await inside(second, 'site');
  await second.docker('exec', 'site', 'sh', '-c', 'head -c 300000 /dev/zero > /www/large');
  const device = /dev (\S+)/.exec(await sh(host, `ip route get ${CLIENT}`))![1];
  await sh(host, `ip route add ${CLIENT} dev ${device} mtu 1280`);
  assert.equal((await page(outside, `${FIRST}:8080/large`)).length, 300_000);
  assert.match(await second.run([...server, 'ip', 'route', 'get', CLIENT]), /mtu 1280/);
});

/** Returns curl's exit code and the backend's half-open connections while a rule of the relay rejects packets. */
async function rejected(host: LabHost, match: string, answer: string): Promise<unknown> {
  const rule = `DOCKER-USER -p tcp ${match} -j REJECT --reject-with ${answer}`;
  await sh(host, `iptables -I ${rule}`);
  const { code } = await outside.attempt(['curl', '-sm2', `${FIRST}:8080`]);
  const halfOpen = await second.run([...(await inside(second, 'site')), 'ss', '-Htn', 'state', 'syn-recv']);
  await sh(host, `iptables -D ${rule}`);
  return { code, halfOpen };
}

async function expectRejections(host: LabHost): Promise<void> {
  // Linux keeps a half-open connection after "port unreachable"
  for (const answer of ['icmp-host-unreachable', 'tcp-reset']) {
    assert.deepEqual(await rejected(host, `-s ${CLIENT}`, answer), { code: CURL.refused, halfOpen: '' });
    assert.deepEqual(await rejected(host, `-d ${CLIENT}`, answer), { code: CURL.timeout, halfOpen: '' });
  }
}

test('client and backend get the errors and resets of the relay’s rules', expectRejections);

test('with encryption, hosts reach published ports and rules reject', async (host) => {
  await host.weir('cluster', 'encryption', 'on');
  assert.equal((await encryptionOf(host)).state, 'on');
  await until('the port is relayed', async () => (await page(outside, `${FIRST}:8080`)) === 'site');
  await expectPublishedPorts(host);
  await expectRejections(host);
});
