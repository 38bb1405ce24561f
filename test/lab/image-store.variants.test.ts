/** Tests labels with containerd's image store, the default of Docker 29, which deletes images that containers use. */
import assert from 'node:assert/strict';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { api } from '../../base/core/index.ts';
import { callApi } from './api.ts';
import { IMAGE, reaches, remove, start } from './containers.ts';
import { DRIVERS } from './driver.ts';
import type { LabHost } from './host.ts';
import { lab } from './lab-test.ts';
import { until } from './run.ts';

const NETWORK = 'shop';
const SERVE = ['sh', '-c', 'echo built >/www/index.html; exec httpd -f -p 80 -h /www'];

const store = lab({ name: 'images', hasContainerdStore: true }, async (host) => {
  await host.image(IMAGE);
  await host.agent();
  await host.docker('network', 'create', ...DRIVERS, '--ipv6', NETWORK);
});

/** Builds the image `built` with BuildKit, with the labels that Compose gives to images of its service `api`. */
async function build(host: LabHost, version: number): Promise<void> {
  const folder = join(host.machine.folder, 'build');
  const labels = `com.docker.compose.project=shop com.docker.compose.service=api version=${version}`;
  mkdirSync(folder, { recursive: true });
  writeFileSync(join(folder, 'Dockerfile'), `FROM ${IMAGE}\nLABEL ${labels}\n`);
  const post =
    'tar -C "$1" -c . | curl -sSf --unix-socket "$2" -H "Content-Type: application/x-tar" --data-binary @- "$3"';
  await host.run([
    'sh',
    '-c',
    post,
    'build',
    folder,
    host.dockerSocket,
    'http://docker/build?version=2&t=built',
  ]);
}

function create(host: LabHost, name: string, ...flags: string[]): Promise<string> {
  return host.docker(
    'create',
    '--name',
    name,
    '--network',
    NETWORK,
    '--stop-timeout',
    '0',
    ...flags,
    'built',
    ...SERVE,
  );
}

function storedLabels(host: LabHost): Promise<string> {
  return host.weir('kvstore', 'list', 'own-labels/');
}

async function labelsOf(host: LabHost, name: string): Promise<string[]> {
  const endpoints = await callApi<api.Endpoint[]>(host, '/v1/endpoints');
  return endpoints.find(({ containerName }) => containerName === name)?.identity.labels ?? [];
}

store.test('a rebuild under the same tag changes no label of running or created containers', async (host) => {
  await build(host, 1);
  const db = await start(host, 'db', { network: NETWORK, labels: ['weir.ingress=api:80'] });
  await create(host, 'web', '-l', 'weir.service=web:80', '-l', 'weir.publish=8080:80');
  await host.docker('start', 'web');
  const late = await create(host, 'late', '-l', 'weir.service=late:80', '-l', 'weir.publish=8081:80');
  await until('the labels are stored', async () => (await storedLabels(host)).includes(late));
  const image = await host.docker('inspect', '-f', '{{.Image}}', 'web');
  await build(host, 2);
  assert.notEqual((await host.attemptDocker('image', 'inspect', image)).code, 0, 'the image is gone');
  await host.killAgent();
  await host.agent();
  await host.docker('restart', 'web', 'late');
  for (const port of [8080, 8081])
    await until(`port ${port} answers`, async () => {
      const { stdout } = await host.attempt(['curl', '-s', '-m', '2', `http://127.0.0.1:${port}`]);
      return stdout.trim() === 'built';
    });
  assert.doesNotMatch((await labelsOf(host, 'web')).join(), /compose/);
  assert.equal(await reaches(host, 'web', db), false);
  await remove(host);
  await until('the labels are deleted', async () => !(await storedLabels(host)).includes(late));
});

store.test.long(
  'after a restart of dockerd, containers have their labels before they start',
  async (host) => {
    await build(host, 3);
    await create(host, 'always', '--restart', 'always', '-l', 'weir.egress=none');
    await host.docker('start', 'always');
    const before = await labelsOf(host, 'always');
    assert.match(before.join(), /weir.egress=none/);
    await host.stopDockerd();
    await host.startDockerd();
    await until('it has its labels', async () => (await labelsOf(host, 'always')).join() === before.join());
    assert.doesNotMatch(host.agentLog(Infinity), /starts without identity/);
    await remove(host);
  },
);

store.test('a container whose endpoint sysctl disables IPv6 runs with IPv4 only', async (host, context) => {
  if ((await host.dockerdMajor()) < 29) return context.skip('needs dockerd 29');
  const sysctl = 'com.docker.network.endpoint.sysctls=net.ipv6.conf.IFNAME.disable_ipv6=1';
  await host.docker(
    'run',
    '-d',
    '--name',
    'four',
    '--network',
    `name=${NETWORK},driver-opt=${sysctl}`,
    IMAGE,
    ...SERVE,
  );
  const [four] = await callApi<api.Endpoint[]>(host, '/v1/endpoints');
  assert.equal(four?.ipv6, '');
  await start(host, 'dual', { network: NETWORK });
  assert.equal(await reaches(host, 'dual', four?.ipv4 ?? ''), true);
  await remove(host);
});

store.test('--subnet 0.0.0.0/26 gives a network any subnet of that size since Docker 29', async (host) => {
  const { stderr } = await host.attemptDocker(
    'network',
    'create',
    ...DRIVERS,
    '--subnet',
    '0.0.0.0/26',
    'small',
  );
  if ((await host.dockerdMajor()) < 29) return assert.match(stderr, /Docker 29 or newer/);
  assert.equal(stderr, '');
  const subnet = await host.docker('network', 'inspect', '-f', '{{(index .IPAM.Config 0).Subnet}}', 'small');
  assert.equal(subnet, '10.210.0.64/26');
  assert.equal(await start(host, 'tiny', { network: 'small' }), '10.210.0.66');
});
