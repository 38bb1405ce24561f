import assert from 'node:assert/strict';
import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { test } from 'node:test';
import { temporaryFolder } from '../../../base/core/folder.test-support.ts';
import { COMMAND_REMEDIES } from '../remedies.ts';
import { chooseFolders } from './install.ts';
import { runtimeProblem, runtimeSocket } from './runtime.ts';
import { type NodeFacts, nodeStatus, podObstacle } from './status.ts';

const root = temporaryFolder();
const at = (path: string): string => join(root, path);

function put(path: string, text = ''): void {
  mkdirSync(dirname(at(path)), { recursive: true });
  writeFileSync(at(path), text);
}

for (const path of ['both/weir', 'both/loopback', 'alone/weir', 'conf/file', 'other/file']) put(path);
symlinkSync(at('conf'), at('link'));
const RUNTIME = { binDirs: [at('none'), at('both')], confDir: at('conf'), needsLoopback: true };

test("the runtime's socket is that of kubelet's flag, else of its last file, else the default", () => {
  put('kubelet.yaml', 'containerRuntimeEndpoint: unix:///file.sock');
  put('drop-ins/1.conf', 'containerRuntimeEndpoint: unix:///drop-in.sock');
  put('drop-ins/2.conf', 'maxPods: 10');
  put('drop-ins/3.saved', 'containerRuntimeEndpoint: unix:///unused.sock');
  const socketOf = (line: string): string => runtimeSocket(line.split(' '), root);
  assert.equal(socketOf('kubelet'), '/run/containerd/containerd.sock');
  assert.equal(socketOf('kubelet --config kubelet.yaml'), '/file.sock');
  assert.equal(socketOf('kubelet --config=kubelet.yaml --config-dir=drop-ins'), '/drop-in.sock');
  assert.equal(
    socketOf('kubelet --config=kubelet.yaml --container-runtime-endpoint=unix:///a.sock'),
    '/a.sock',
  );
  assert.equal(
    socketOf('/usr/local/bin/k3s server --config k3s.yaml'),
    '/run/k3s/containerd/containerd.sock',
  );
});

test("the plugin is installed in the runtime's folders, unless others are given", () => {
  assert.deepEqual(chooseFolders({}, RUNTIME), { binDir: at('none'), confDir: at('conf') });
  assert.deepEqual(chooseFolders({ binDir: '/a', confDir: '/b' }, RUNTIME), { binDir: '/a', confDir: '/b' });
  assert.deepEqual(chooseFolders({}, undefined), {});
});

test('a runtime can call weir if one of its folders has the plugins, and it reads the configuration by any path', () => {
  assert.equal(runtimeProblem(RUNTIME, at('link'), COMMAND_REMEDIES), undefined);
  assert.match(runtimeProblem(RUNTIME, at('other'), COMMAND_REMEDIES) ?? '', /reads .*conf, not .*other/);
  assert.match(
    runtimeProblem({ ...RUNTIME, binDirs: [at('none')] }, at('conf'), COMMAND_REMEDIES) ?? '',
    /no plugin weir in .*none/,
  );
  const alone = { ...RUNTIME, binDirs: [at('alone')] };
  assert.match(runtimeProblem(alone, at('conf'), COMMAND_REMEDIES) ?? '', /no plugin loopback/);
  assert.equal(runtimeProblem({ ...alone, needsLoopback: false }, at('conf'), COMMAND_REMEDIES), undefined);
});

test('status and readiness fail while new pods cannot use weir', () => {
  const facts: NodeFacts = {
    nodeName: 'a',
    nodes: undefined,
    hosts: undefined,
    network: { pools: ['10.244.0.0/16'] },
    configuration: { path: '/weir.conflist', isOfWeir: true },
    kubeProxy: undefined,
    remedies: COMMAND_REMEDIES,
  };
  assert.deepEqual([nodeStatus(facts).state, podObstacle(facts)], ['ok', undefined]);
  const faults: Partial<NodeFacts>[] = [
    { runtimeProblem: 'no plugin' },
    { network: undefined },
    { configuration: 'none' },
    { configuration: { path: '/other.conflist', isOfWeir: false } },
  ];
  for (const fault of faults) {
    const broken = { ...facts, ...fault };
    assert.deepEqual(nodeStatus(broken), { state: 'failure', message: podObstacle(broken) });
  }
});
