import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Listeners, type Task, type TaskOptions } from '../../base/core/index.ts';
import { sketchOf } from '../../base/core/sketch.test-support.ts';
import { compile, DeclaredRules, trace } from '../../policy/index.ts';
import { followContainers, type RelayEvents, mayRelay } from './localhost.ts';

test('a changed link starts an update only if the last one has found listeners or has failed', async () => {
  const [onLinkChange, onActivated] = [new Listeners(), new Listeners<[], Promise<void>>()];
  let [wakes, update] = [0, (): boolean => false];
  const tasks: TaskOptions[] = [];
  const start = (options: TaskOptions): Task => {
    tasks.push(options);
    return { wake: () => void wakes++, stop: async () => {} };
  };
  const events = sketchOf<RelayEvents>({
    datapath: { onLinkChange, onActivated, enforcement: { onApplied: new Listeners() } },
    onStarting: new Listeners(),
    supervisor: { start },
  });
  await followContainers({ update: () => update(), close: () => {} }, events).serve();
  const run = (): unknown => tasks[0]?.run(new AbortController().signal, () => {});
  const wakesAfter = (event: { emit(): unknown }): number => {
    wakes = 0;
    event.emit();
    return wakes;
  };
  run();
  assert.deepEqual([onLinkChange, onActivated].map(wakesAfter), [0, 1]);
  update = (): boolean => assert.fail('the port is in use');
  assert.throws(run, /in use/);
  assert.equal(wakesAfter(onLinkChange), 1);
  update = (): boolean => true;
  run();
  assert.equal(wakesAfter(onLinkChange), 1);
});

test('a port is not relayed if it is denied, or if the proxy has to check its requests', () => {
  const source = ['container:weir.egress=host:1, host:2, host:3 GET', 'weir:egress-deny=a.io:2 /a tool x'];
  const policy = compile(new DeclaredRules({ mode: 'on', optionsOf: () => ({}) }).of(source));
  const isRelayed = (port: number): boolean =>
    mayRelay(
      trace(
        policy,
        { source, destination: ['reserved:host'], dports: [{ port, protocol: 'TCP' }] },
        { mode: 'default', groupOf: () => 0 },
      ),
    );
  assert.deepEqual([1, 2, 3, 4].filter(isRelayed), [1]);
});

test('a connection that is allowed only with rules on requests is not relayed directly', () => {
  assert.equal(mayRelay({ verdict: 'allowed', requestRules: [{}] }), false);
});

test('listeners are updated before a start and after new rules, checked only while there are any, and closed at the end', async () => {
  const [onStarting, onApplied] = [new Listeners(), new Listeners()];
  const [steps, tasks] = [[] as string[], [] as TaskOptions[]];
  const start = (options: TaskOptions): Task => {
    tasks.push(options);
    return { wake: () => void steps.push('wake'), stop: async () => void steps.push('stop') };
  };
  const events = sketchOf<RelayEvents>({
    datapath: { onLinkChange: new Listeners(), onActivated: new Listeners(), enforcement: { onApplied } },
    onStarting,
    supervisor: { start },
  });
  const found = [true, false];
  const update = (): boolean => (steps.push('update'), found.shift() ?? assert.fail('the port is in use'));
  const following = followContainers({ update, close: () => void steps.push('close') }, events);
  await following.serve();
  const run = (): unknown => tasks[0]?.run(new AbortController().signal, () => {});
  assert.deepEqual([run(), run()], [1_000, undefined]);
  steps.length = 0;
  onStarting.emit();
  onApplied.emit();
  await following.close();
  assert.deepEqual(steps, ['update', 'wake', 'wake', 'stop', 'close']);
});
