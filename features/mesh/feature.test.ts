import assert from 'node:assert/strict';
import { existsSync, mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { test, type TestContext } from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { Listeners, silentLog, type TaskOptions } from '../../base/core/index.ts';
import { until } from '../../base/core/wait.test-support.ts';
import { Netlink } from '../../base/kernel/index.ts';
import { memoryStore } from '../../base/kvstore/memory-store.test-support.ts';
import { MESH_KEYS } from '../../cluster/index.ts';
import { ManualSupervisor } from '../../network/subsystems/node.test-support.ts';
import { meshCommandsSubsystem, meshMetrics, meshStatus, meshSubsystem } from './feature.ts';
import { Joining } from './joining.ts';
import { Mesh } from './mesh.ts';
import type { PeerState } from './peer-view.ts';

const EU = { name: 'eu', cidr: '10.221.0.0/16' };
const US: PeerState = { name: 'us', cidr: '', state: 'connected', hosts: [], containers: 2, faults: [] };

/** Opens the subsystem with a mesh that only notes its steps. */
async function openSubsystem(context: TestContext, self?: object) {
  const steps: string[] = [];
  const note = (step: string) => async () => void steps.push(step);
  context.mock.method(Mesh, 'restore', async () => {
    steps.push('restore');
    return { serve: note('serve'), close: note('close') };
  });
  const meshSettings = { self, onChange: new Listeners() };
  const start = ({ run }: TaskOptions) => ({
    wake: () => void run(new AbortController().signal, () => {}),
    stop: note('stop task'),
  });
  const subsystem = await meshSubsystem.open({
    ...{ config: { stateDir: '/nonexistent' }, cluster: {}, containers: {}, hosts: {} },
    ...{ meshSettings, supervisor: { start }, log: silentLog },
  } as never);
  subsystem.mesh.onStart.add(note('listener'));
  return { subsystem, meshSettings, steps };
}

test('a mesh that has a name is restored once, and serves only when the agent does', async (context) => {
  const { subsystem, steps } = await openSubsystem(context, EU);
  await subsystem.restore?.();
  assert.deepEqual(steps, ['restore', 'listener']);
  await subsystem.serve?.();
  await subsystem.mesh.started();
  await subsystem.close?.();
  assert.deepEqual(steps, ['restore', 'listener', 'serve', 'stop task', 'close']);
});

test('the mesh starts in the running agent when its cluster gets a name', async (context) => {
  const { subsystem, meshSettings, steps } = await openSubsystem(context);
  await subsystem.restore?.();
  await subsystem.serve?.();
  assert.deepEqual(steps, []);
  meshSettings.self = EU;
  meshSettings.onChange.emit();
  await until('the mesh serves', () => steps.length > 2);
  assert.deepEqual(steps, ['restore', 'listener', 'serve']);
});

test('no mesh starts in an agent that has closed', async (context) => {
  const { subsystem, meshSettings } = await openSubsystem(context);
  await subsystem.close?.();
  meshSettings.self = EU;
  assert.equal(await subsystem.mesh.started(), undefined);
});

test('the line of the status lists three faults, and names a cluster that is not connected without one', () => {
  const line = (states: PeerState[], lost?: string[]): string => {
    const { state, message } = meshStatus(EU, states, lost)!;
    return `${state}: ${message}`;
  };
  assert.equal(meshStatus(undefined, []), undefined);
  assert.match(line([]), /^ok: eu, connected with no other cluster/);
  assert.equal(line([US]), 'ok: eu, connected with us');
  assert.equal(line([{ ...US, state: 'partial' }]), 'warning: cluster us is partial');
  assert.match(line([US], ['asia']), /^warning: the connection with cluster asia has ended with a recovery/);
  const faults = ['a', 'b', 'c', 'd'].map((message) => ({ message }));
  assert.match(line([{ ...US, state: 'partial', faults }]), /^warning: a; b; c; 1 more/);
});

test('the metrics have a latency only for a host that answers, and equal faults once', () => {
  const hosts = [
    { name: 'a', address: '', isReachable: true, latencyMs: 2 },
    { name: 'b', address: '', isReachable: false },
  ];
  const text = JSON.stringify(meshMetrics([{ ...US, hosts, faults: [{ message: 'x' }, { message: 'y' }] }]));
  assert.deepEqual([text.match(/"host":"a"/g)?.length, text.match(/"host":"b"/g)?.length], [2, 1]);
  assert.equal(text.match(/"protocol"/g)?.length, 1);
  assert.deepEqual(meshMetrics([]), []);
});

const IN_CLUSTER = { cluster: {}, containers: {}, hosts: {}, log: silentLog };

for (const [host, inputs, isRemoved] of [
  ['has left its cluster', {}, true],
  ['is in a cluster without a mesh', { ...IN_CLUSTER, meshSettings: { onChange: new Listeners() } }, true],
  ['is in a mesh', { ...IN_CLUSTER, meshSettings: { self: EU, onChange: new Listeners() } }, false],
] as const)
  test(`a host that ${host} ${isRemoved ? 'loses' : 'keeps'} the device and the key of the mesh`, async (context) => {
    context.mock.method(Mesh, 'restore', async () => ({}));
    const stateDir = temporaryFolder();
    const deleted: number[] = [];
    const netlink = {
      link: () => ({ index: 7 }),
      deleteLink: (index: number) => deleted.push(index),
      close: () => {},
    };
    context.mock.method(Netlink, 'open', () => netlink);
    const map = { get: () => undefined, replace: () => {} };
    const object = { maps: { config: map, node: map, wireguard: map }, forget: () => {} };
    const { restore } = await meshSubsystem.open({
      ...inputs,
      config: { stateDir },
      datapath: { object },
    } as never);
    await restore?.();
    mkdirSync(join(stateDir, 'mesh'));
    await restore?.();
    assert.deepEqual([deleted, existsSync(join(stateDir, 'mesh'))], isRemoved ? [[7], false] : [[], true]);
  });

test('a host answers the questions of its cluster, accepts tokens once its mesh runs, and deletes expired ones', async () => {
  const [store, supervisor, handlers] = [
    memoryStore(),
    new ManualSupervisor(),
    new Map<string, () => unknown>(),
  ];
  const onStart = new Listeners<[object], Promise<void>>();
  const subsystem = await meshCommandsSubsystem.open({
    ...{ supervisor, cluster: { store }, log: silentLog, mesh: { onStart, current: { states: () => [US] } } },
    questions: { handle: (name: string, handler: () => unknown) => handlers.set(name, handler) },
  } as never);
  assert.deepEqual(
    [[...handlers.keys()], handlers.get('mesh-states')?.()],
    [['mesh-check', 'mesh-states'], [US]],
  );
  const started = { joining: undefined as unknown };
  await Promise.all(onStart.emit(started));
  assert.ok(started.joining instanceof Joining);
  await store.put(`${MESH_KEYS.tokens}old`, { secret: 'secret', expires: 1 });
  await supervisor.runAll();
  await subsystem.close?.();
  assert.deepEqual([await store.list(MESH_KEYS.tokens), supervisor.tasks.size], [[], 0]);
});

test('the line of the status counts no further faults while all are listed, and a connected cluster can have some', () => {
  const faults = ['a', 'b', 'c'].map((message) => ({ message }));
  assert.equal(meshStatus(EU, [{ ...US, faults }])?.message, 'a; b; c');
});
