import assert from 'node:assert/strict';
import test from 'node:test';
import { silentLog } from '../base/core/index.ts';
import { sketchOf } from '../base/core/sketch.test-support.ts';
import { type CommonInputs, defineSubsystem, type SubsystemDefinition } from '../base/feature/index.ts';
import { Lifecycle } from './lifecycle.ts';

const COMMON = sketchOf<CommonInputs>({ log: silentLog });
const CLOSE_MS = 60_000;

/** Returns a subsystem that writes each of its steps to `steps`. */
function recording(steps: string[], name: string, ...needs: SubsystemDefinition[]): SubsystemDefinition {
  const step = (what: string) => (): void => void steps.push(`${what} ${name}`);
  const open = () => {
    step('open')();
    return { restore: step('restore'), serve: step('serve'), close: step('close') };
  };
  return { name, needs, open };
}

test('each step runs once and after that of the needs, and subsystems close in reverse', async () => {
  const steps: string[] = [];
  const a = recording(steps, 'a');
  const b = recording(steps, 'b', a);
  const lifecycle = new Lifecycle(silentLog);
  for (const each of [recording(steps, 'c', b, a), b]) await lifecycle.open(each, COMMON);
  await lifecycle.restore();
  await lifecycle.serve();
  await lifecycle.close(CLOSE_MS);
  assert.equal(
    steps.join(),
    'open a,open b,open c,restore a,restore b,restore c,serve a,serve b,serve c,close c,close b,close a',
  );
});

test('a subsystem gets what its needs provide, but neither their steps nor what their needs provide', async () => {
  const a = defineSubsystem({ name: 'a', needs: [], open: () => ({ one: 1 }) });
  const b = defineSubsystem({
    name: 'b',
    needs: [a],
    open: ({ one }) => ({ two: one + 1, close: () => {} }),
  });
  const c = defineSubsystem({ name: 'c', needs: [b], open: (inputs) => ({ inputs }) });
  const { inputs } = await new Lifecycle(silentLog).open(c, COMMON);
  // @ts-expect-error: the compiler refuses what is not declared
  assert.equal(inputs.one, undefined);
  assert.deepEqual(inputs, {
    log: silentLog,
    all: { checks: {}, routes: {}, sharedRoutes: {}, metrics: [] },
    drift: inputs.drift,
    two: 2,
  });
});

test('the checks include the status of subsystems that are opened later', async () => {
  const first = defineSubsystem({ name: 'first', needs: [], open: ({ all }) => ({ checks: all.checks }) });
  const status = { last: () => ({ state: 'ok' as const, message: '' }) };
  const lifecycle = new Lifecycle(silentLog);
  const { checks } = await lifecycle.open(first, COMMON);
  await lifecycle.open(defineSubsystem({ name: 'last', needs: [], open: () => ({ status }) }), COMMON);
  assert.deepEqual(checks, status);
});

test('after a subsystem has failed to open, only those before it are closed', async () => {
  const steps: string[] = [];
  const broken = { name: 'b', needs: [recording(steps, 'a')], open: () => Promise.reject(new Error('no')) };
  const lifecycle = new Lifecycle(silentLog);
  await assert.rejects(lifecycle.open(recording(steps, 'c', broken), COMMON), { message: 'no' });
  await lifecycle.close(CLOSE_MS);
  assert.deepEqual(steps, ['open a', 'close a']);
});

test('neither a replaced subsystem nor its needs are opened', async () => {
  const steps: string[] = [];
  const b = recording(steps, 'b', recording(steps, 'a'));
  const lifecycle = new Lifecycle(silentLog);
  lifecycle.replace(b, {});
  await lifecycle.open(recording(steps, 'c', b), COMMON);
  assert.deepEqual(steps, ['open c']);
});
