/** `weir kubernetes install` and `uninstall` with a real control plane. The tests build on each other. */
import assert from 'node:assert/strict';
import { existsSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe } from 'node:test';
import type { api } from '../../base/core/index.ts';
import { kubeProgram } from '../support/peers.ts';
import { CniContainer } from './cni.ts';
import type { LabHost } from './host.ts';
import { LabKubernetes } from './kube.ts';
import { lab } from './lab-test.ts';
import { exitCode, type Result, until } from './run.ts';

const ADDRESS = '192.168.80.1';
const POD = { network: 'kubernetes', args: '' };
let kube: LabKubernetes;
let pod: CniContainer;

const pathIn = (host: LabHost, path: string): string => join(host.machine.folder, path);

function install(host: LabHost, ...flags: string[]): Promise<Result> {
  const folders = ['--bin-dir', pathIn(host, 'cni/bin'), '--conf-dir', pathIn(host, 'cni/net.d')];
  return host.attemptWeir('kubernetes', 'install', ...folders, ...flags);
}

async function refuses(call: Promise<Result>, message: RegExp): Promise<void> {
  const { code, stderr } = await call;
  assert.notEqual(code, 0, stderr);
  assert.match(stderr, message);
  assert.equal(stderr.trim().split('\n').length, 1, stderr);
}

async function shows(host: LabHost, line: string, wanted: RegExp): Promise<void> {
  let seen = '';
  const matches = async (): Promise<boolean> => {
    const { components } = JSON.parse((await host.attemptWeir('status', '-o', 'json')).stdout) as api.Status;
    seen = `${components[line]?.state}: ${components[line]?.message}`;
    return wanted.test(seen);
  };
  await until(line, matches).catch(() => assert.match(seen, wanted));
}

async function addNode(name: string, address: string): Promise<void> {
  const status = {
    addresses: [{ type: 'InternalIP', address }],
    conditions: [{ type: 'Ready', status: 'True' }],
  };
  await kube.request('POST', '/api/v1/nodes', { metadata: { name }, status });
}

describe('weir kubernetes install', () => {
  const { test } = lab({ name: 'kube-install', isWithoutDocker: true }, async (host) => {
    const card = `ip link add eth0 up type veth peer name far && ip link set far up && ip addr add ${ADDRESS}/24 dev eth0`;
    await host.run(['sh', '-c', `${card} && ip route add default via 192.168.80.9`]);
    kube = await LabKubernetes.start(host.machine, { address: ADDRESS, hasControllers: true });
    await host.agent();
    await addNode('node1', ADDRESS);
  });

  test('wrong credentials, names and subnets are refused in one line, and change nothing', async (host) => {
    const admin = ['--kubeconfig', kube.kubeconfig];
    await refuses(install(host, ...admin), /no Secret kube-system\/weir .*\| kubectl apply -f -/);
    await kube.apply(await host.weir('kubernetes', 'install'));
    await kube.apply(await host.weir('kubernetes', 'install', '--services-only'));
    const account = await kube.flagsOfAccount('weir');
    writeFileSync(pathIn(host, 'token'), 'wrong');
    await refuses(
      install(host, ...account, '--token-file', pathIn(host, 'token')),
      /does not accept the credentials/,
    );
    await refuses(install(host, ...account, '--ca-file', pathIn(host, 'token')), /has no certificate/);
    await refuses(
      install(host, ...account, '--server', `https://${ADDRESS}:1`),
      /ECONNREFUSED.*cluster-info/,
    );
    await refuses(install(host, ...account, '--server', 'https://127.0.0.1:6443'), /certificate/);
    await refuses(install(host, ...(await kube.flagsOfAccount('weir-services'))), /may not .*pods/);
    await refuses(install(host, ...account, '--node-name', 'other'), /no node other.*--node-name node1/);
    await refuses(install(host, ...account, '--subnet', '10.96.0.0/12'), /10\.96\.0\.1 of a Service/);
    await host.run(['ip', 'addr', 'add', '10.96.0.1/32', 'dev', 'lo']);
    await refuses(install(host, ...account, '--server', 'https://10.96.0.1:6443'), /is a ClusterIP/);
    await host.run(['ip', 'addr', 'delete', '10.96.0.1/32', 'dev', 'lo']);
    assert.deepEqual(await host.weirJson('network', 'list'), []);
    for (const path of ['cni', 'var/lib/weir/kubernetes']) assert.ok(!existsSync(pathIn(host, path)), path);
  });

  test("an administrator's kubeconfig installs the node with the token of weir's account", async (host) => {
    const { code, stderr } = await install(host, '--kubeconfig', kube.kubeconfig, '--subnet', 'fd44::/64');
    assert.equal(code, 0, stderr);
    assert.match(stderr, /node node1 of .* 10\.244\.0\.0\/16, fd44::\/64\nWarning: .*plugin loopback/);
    assert.deepEqual(readdirSync(pathIn(host, 'cni/net.d')), ['00-weir-kubernetes.conflist']);
    const stored = pathIn(host, 'var/lib/weir/kubernetes/kubeconfig');
    const token = readFileSync(join(kube.folder, 'weir.token'), 'utf8');
    assert.equal(statSync(stored).mode & 0o777, 0o600);
    assert.ok(readFileSync(stored, 'utf8').includes(token));
    assert.ok(!readFileSync(stored, 'utf8').includes(readFileSync(join(kube.folder, 'token'), 'utf8')));
    await shows(host, 'kubernetes', /^ok/);
    await shows(host, 'kubernetes-node', /^ok: node node1/);
    const audit = readFileSync(pathIn(host, 'var/lib/weir/audit.log'), 'utf8');
    assert.match(audit, /kubernetes\.install/);
    assert.ok(!audit.includes(token));
    assert.equal((await install(host, ...(await kube.flagsOfAccount('weir')))).code, 0);
  });

  test('a renewed token is read, and the first one applies while the file is gone', async (host) => {
    const file = pathIn(host, 'token');
    const secrets = '/api/v1/namespaces/kube-system/secrets';
    const renew = async (name: string): Promise<void> => {
      await kube.request('POST', secrets, { metadata: { name } });
      const bound = ['--bound-object-kind=Secret', `--bound-object-name=${name}`];
      writeFileSync(file, await kube.kubectl('create', 'token', 'weir', '-n', 'kube-system', ...bound));
    };
    const account = await kube.flagsOfAccount('weir');
    await renew('first');
    assert.equal((await install(host, ...account, '--token-file', file)).code, 0);
    rmSync(file);
    await host.killAgent();
    await host.agent();
    await shows(host, 'kubernetes', /^ok/);
    await kube.request('DELETE', `${secrets}/first`);
    await kube.stopApiServer(); // it caches tokens, and does not end their watches
    await kube.startApiServer();
    await shows(host, 'kubernetes', /^warning: .*Unauthorized/);
    await renew('second');
    await shows(host, 'kubernetes', /^ok/);
  });

  test('port 10256 answers as that of kube-proxy, also for a node that is about to be deleted', async (host) => {
    const curl = ['curl', '-s', '--noproxy', '*', '-o', '/dev/null', '-w', '%{http_code}'];
    const answers = async (port: number, wanted: string): Promise<void> => {
      const ask = (path: string) => host.attempt([...curl, `http://${ADDRESS}:${port}/${path}`]);
      const codes = async () =>
        (await Promise.all(['healthz', 'livez', 'other'].map(ask))).map(({ stdout }) => stdout);
      await until(`port ${port} answers ${wanted}`, async () => (await codes()).join() === wanted);
    };
    const program = kubeProgram('kube-proxy');
    const flags = [`--kubeconfig=${kube.kubeconfig}`, '--hostname-override=node1', '--oom-score-adj=0'];
    const proxy = host.machine.background([
      program,
      ...flags,
      '--conntrack-max-per-core=0',
      '--healthz-bind-address=0.0.0.0:10257',
    ]);
    proxy.stderr?.resume();
    for (const port of [10256, 10257]) await answers(port, '200,200,404');
    await kube.kubectl('taint', 'node', 'node1', 'ToBeDeletedByClusterAutoscaler=1:NoSchedule');
    for (const port of [10256, 10257]) await answers(port, '503,200,404');
    await kube.kubectl('taint', 'node', 'node1', 'ToBeDeletedByClusterAutoscaler-');
    await answers(10256, '200,200,404');
    proxy.kill('SIGKILL');
    await exitCode(proxy);
    await host.attempt([program, '--cleanup']);
  });

  test('another CNI configuration that comes first is a failure', async (host) => {
    const other = pathIn(host, 'cni/net.d/00-other.conflist');
    writeFileSync(other, '{"name": "other"}');
    await shows(host, 'kubernetes-node', /^failure: new pods get no policy.*00-other/);
    rmSync(other);
  });

  for (const mode of ['iptables', 'nftables'])
    test(`kube-proxy with ${mode} is a failure until its rules are gone`, async (host) => {
      const program = kubeProgram('kube-proxy');
      const flags = [`--kubeconfig=${kube.kubeconfig}`, '--hostname-override=node1', `--proxy-mode=${mode}`];
      const proxy = host.machine.background([
        program,
        ...flags,
        '--conntrack-max-per-core=0',
        '--oom-score-adj=0',
      ]);
      proxy.stderr?.resume();
      await shows(host, 'kubernetes-node', /^failure: kube-proxy runs/);
      const rules = ['sh', '-c', 'iptables-save; nft list ruleset'];
      await until('it has written rules', async () => (await host.run(rules)).includes('10.96.0.1'));
      proxy.kill('SIGKILL');
      await exitCode(proxy);
      await shows(host, 'kubernetes-node', /^failure: kube-proxy has left rules.*--cleanup/);
      await host.attempt([program, '--cleanup']);
      await shows(host, 'kubernetes-node', /^ok/);
    });

  test('a second node needs a cluster of weir, and pods keep running when it is created', async (host) => {
    const spec = { nodeName: 'node1', containers: [{ name: 'web', image: 'none' }] };
    const created = await kube.request('POST', '/api/v1/namespaces/default/pods', {
      metadata: { name: 'web' },
      spec,
    });
    const { uid } = (JSON.parse(created) as { metadata: { uid: string } }).metadata;
    POD.args = `K8S_POD_NAMESPACE=default;K8S_POD_NAME=web;K8S_POD_UID=${uid}`;
    pod = await CniContainer.create(host.machine, 'web');
    await pod.add(POD);
    await addNode('node2', '192.168.80.2');
    await shows(host, 'kubernetes-node', /pods on node2 cannot be reached.*weir cluster init/);
    await host.weir('cluster', 'init');
    await shows(host, 'kubernetes-node', /^warning: pods on node2 .*weir cluster join/);
    const backup = pathIn(host, 'backup.json');
    await until('the cluster has the network', async () => {
      await host.weir('cluster', 'backup', backup);
      return readFileSync(backup, 'utf8').includes('10.244.0.0/16');
    });
    await pod.succeed('CHECK', POD);
    await pod.run('busybox', 'ping', '-c', '1', ADDRESS);
  });

  test('uninstall waits for the last pod, and cleanup removes what an installation has written', async (host) => {
    await refuses(host.attemptWeir('kubernetes', 'uninstall'), /pods would lose their policy.*drain/);
    await pod.succeed('DEL', POD);
    await host.weir('kubernetes', 'uninstall');
    assert.deepEqual(readdirSync(pathIn(host, 'cni/net.d')), []);
    assert.ok(!existsSync(pathIn(host, 'var/lib/weir/kubernetes')));
    assert.doesNotMatch((await host.attemptWeir('status')).stdout, /^kubernetes/im);
    await host.weir(
      'kubernetes',
      'install',
      '--services-only',
      ...(await kube.flagsOfAccount('weir-services')),
    );
    await shows(host, 'kubernetes', /^ok/);
    await shows(host, 'kubernetes-node', /^ok: no node/);
    assert.equal((await install(host, '--kubeconfig', kube.kubeconfig)).code, 0);
    await host.killAgent();
    await host.weir('cleanup');
    for (const path of ['cni', 'var/lib/weir/kubernetes']) assert.ok(!existsSync(pathIn(host, path)), path);
  });
});
