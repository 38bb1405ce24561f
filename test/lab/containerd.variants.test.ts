/** containerd and `ctr run --cni` on a host without Docker. */
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import type { api } from '../../base/core/index.ts';
import { eventually } from '../../base/core/wait.test-support.ts';
import { AgentProcess } from './agent-process.ts';
import { callApi, statusOf } from './api.ts';
import { LabContainerd } from './containerd.ts';
import { WEIR } from './host.ts';
import { LabNamespace } from './namespace.ts';
import { until } from './run.ts';

const WEB = '10.98.0.2';
const CLAIMING = 'localhost/claiming:1';
const SERVER = ['sh', '-c', 'echo web >/www/index.html; exec httpd -f -p 80 -h /www'];
const UPLINK = `
  ip link add eth0 up type veth peer name router
  ip link set router up
  ip address add 192.168.98.1/24 dev eth0
  ip route add default via 192.168.98.254`;
let machine: LabNamespace;
let containerd: LabContainerd;

const endpoints = (): Promise<api.Endpoint[]> => callApi({ machine }, '/v1/endpoints');
const request = (seconds: number): string[] => ['curl', '-sS', '-m', String(seconds), `http://${WEB}/`];

before(async () => {
  machine = await LabNamespace.start('containerd');
  await machine.run(['sh', '-ec', UPLINK]);
  containerd = new LabContainerd(machine);
  await new AgentProcess(machine.background([WEIR, 'agent'])).ready();
  await machine.run([WEIR, 'network', 'create', '--subnet', '10.98.0.0/24', 'shop']);
  await containerd.start('shop');
  const labels = ['weir.ingress=role=client:80, admin:80'];
  const web = await containerd.run('web', { labels, flags: ['--detach'], command: SERVER });
  assert.equal(web.code, 0, web.stderr);
  await until('web answers', async () =>
    (await containerd.ctr('tasks', 'exec', '--exec-id', 'wait', 'web', 'netstat', '-ltn')).includes(':80 '),
  );
});
after(() => machine[Symbol.asyncDispose]());

test('a host with containerd and without Docker is Ok', async () => {
  await eventually(async () => {
    const components = Object.entries((await statusOf({ machine })).components);
    assert.deepEqual(
      components.filter(([, { state }]) => state !== 'ok'),
      [],
    );
  });
  assert.equal((await statusOf({ machine })).components['cni']?.message, 'containers: 1 of containerd');
});

test('the labels of a container of containerd decide on its first packet', async () => {
  const options = { namespace: 'my-team', flags: ['--rm'] };
  const [allowed, unlabelled, confined] = await Promise.all([
    containerd.run('a-client', { ...options, labels: ['role=client'], command: request(30) }),
    containerd.run('other', { ...options, command: request(1) }),
    containerd.run('confined', {
      ...options,
      labels: ['role=client', 'weir.egress=none'],
      command: request(1),
    }),
  ]);
  assert.equal(allowed.stdout.trim(), 'web', allowed.stderr);
  for (const { stderr } of [unlabelled, confined]) assert.match(stderr, /curl: \((28|7)\)/);
});

test("an image of containerd claims neither weir's labels nor a name, and an ended container leaves nothing", async () => {
  const pools = await callApi<api.Pool[]>({ machine }, '/v1/ipam');
  await containerd.importImage(CLAIMING, {
    'weir.service': 'store:80',
    'nerdctl/name': 'admin',
    tier: 'back',
  });
  const started = await containerd.run('guest', {
    image: CLAIMING,
    flags: ['--detach'],
    command: ['sleep', '1d'],
  });
  assert.equal(started.code, 0, started.stderr);
  const guest = (await endpoints()).find(({ containerName }) => containerName === 'guest');
  assert.deepEqual(
    guest?.identity.labels.filter((label) => label.startsWith('container:')),
    ['container:containerd.namespace=default', 'container:tier=back'],
  );
  assert.deepEqual(await callApi({ machine }, '/v1/services'), []);
  await assert.rejects(
    containerd.ctr('tasks', 'exec', '--exec-id', 'try', 'guest', ...request(1)),
    /curl: \(28\)/,
  );
  // ctr sends no DEL for a detached container
  await containerd.ctr('tasks', 'delete', '--force', 'guest');
  await until('only web is left', async () => (await endpoints()).length === 1);
  await until('the address is free', async () => {
    const [pool] = await callApi<api.Pool[]>({ machine }, '/v1/ipam');
    return pool?.allocated === pools[0]?.allocated;
  });
  await until(
    'its device is gone',
    async () => (await machine.run(['ip', '-brief', 'link'])).match(/^weir[1-9]/gm)?.length === 1,
  );
});
