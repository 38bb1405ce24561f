/** Updates the programs that outlive the agent, as a package manager does: a new file takes the name of the old one. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { chmodSync, copyFileSync, renameSync } from 'node:fs';
import { join } from 'node:path';
import { after } from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { eventually } from '../../base/core/wait.test-support.ts';
import { statusOf } from './api.ts';
import { ClusterLab } from './cluster-lab.ts';
import { IMAGE, reaches, start } from './containers.ts';
import { encryptionOf } from './encrypted-lab.ts';
import type { LabHost } from './host.ts';
import { lab } from './lab-test.ts';
import { createOnAll } from './network-tests.ts';
import { pidsOfProxy } from './proxies.ts';
import { until } from './run.ts';

const PATH = `${process.env['PATH']}:/usr/sbin`;
const folder = temporaryFolder();
chmodSync(folder, 0o755);
process.env['PATH'] = `${folder}:${PATH}`;

function installPrograms(): void {
  for (const name of ['haproxy', 'etcd', 'wireguard-go']) {
    const installed = execFileSync('sh', ['-c', `command -v ${name}`], { env: { PATH }, encoding: 'utf8' });
    copyFileSync(installed.trim(), join(folder, 'new'));
    renameSync(join(folder, 'new'), join(folder, name));
  }
}

let cluster: ClusterLab;
let web: string;

const { test } = lab(
  async () => {
    installPrograms();
    cluster = await ClusterLab.start('update1', 'update2');
    return cluster.hosts[0]!;
  },
  async (host) => {
    const second = cluster.hosts[1]!;
    await Promise.all(cluster.hosts.flatMap((each, at) => [each.image(IMAGE), cluster.startAgent(at, [])]));
    const [, token = ''] = /cluster join (\S+)/.exec(await host.weir('cluster', 'init', '--encrypt')) ?? [];
    await second.weir('cluster', 'join', token);
    await createOnAll([host, second], 'shop');
    await start(second, 'app', { network: 'shop', command: ['sleep', '1d'] });
    web = await start(host, 'web', { network: 'shop', labels: ['weir.ingress=app:80 GET /'] });
    await until('the containers are connected', () => reaches(second, 'app', web));
  },
);
after(() => cluster[Symbol.asyncDispose]());

/** Returns the files that the status calls old. */
async function oldFilesOf(host: LabHost): Promise<string[]> {
  const { message = '' } = (await statusOf(host)).components['drift'] ?? {};
  return Array.from(
    message.matchAll(/old version of (\S+): restart weir/g),
    ([, name = '']) => name,
  ).toSorted();
}

async function restart(at: number): Promise<void> {
  await cluster.restartAgent(at, []);
}

test('the status names updated programs until a restart of the agent has replaced their processes', async (host) => {
  const second = cluster.hosts[1]!;
  const hasGo = JSON.stringify(await encryptionOf(host)).includes('wireguard-go');
  const before = pidsOfProxy(host, 'haproxy');
  await restart(0);
  assert.deepEqual([await oldFilesOf(host), pidsOfProxy(host, 'haproxy')], [[], before]);
  installPrograms();
  const all = ['etcd', 'haproxy', ...(hasGo ? ['wireguard-go'] : [])];
  await eventually(async () => assert.deepEqual(await oldFilesOf(host), all));
  await restart(0);
  assert.deepEqual(await oldFilesOf(host), []);
  await until('the old proxy has ended', async () => !pidsOfProxy(host, 'haproxy').includes(before[0]!));
  await until('the containers are connected', () => reaches(second, 'app', web));
});

test('a replaced wireguard-go keeps its peers while etcd is unreachable', async () => {
  const second = cluster.hosts[1]!;
  installPrograms();
  await second.run(['iptables', '-I', 'OUTPUT', '-p', 'tcp', '--dport', '2479', '-j', 'REJECT']);
  await restart(1);
  await until('the containers are connected', () => reaches(second, 'app', web));
  assert.ok(!(await oldFilesOf(second)).includes('wireguard-go'));
});
