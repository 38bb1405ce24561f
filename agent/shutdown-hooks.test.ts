import assert from 'node:assert/strict';
import test from 'node:test';
import { silentLog } from '../base/core/index.ts';
import type { Log } from '../base/core/index.ts';
import { ShutdownHooks } from './shutdown-hooks.ts';

test('runs the hook that was added last first, one at a time', async () => {
  const hooks = new ShutdownHooks(silentLog);
  const log: string[] = [];
  hooks.add('a', () => void log.push('a'));
  hooks.add('b', async () => {
    await new Promise(setImmediate);
    log.push('b');
  });
  hooks.add('c', () => void log.push('c'));
  await hooks.run(1_000);
  assert.deepEqual(log, ['c', 'b', 'a']);
});

test('logs a hook that fails and runs the others', async () => {
  const logged: string[] = [];
  const log: Log = {
    ...silentLog,
    error: (message, fields) => logged.push(`${message} ${JSON.stringify(fields)}`),
  };
  const hooks = new ShutdownHooks(log);
  let hasRun = false;
  hooks.add('a', () => void (hasRun = true));
  hooks.add('b', () => Promise.reject(new Error('no')));
  hooks.add('c', () => {
    throw new Error('never');
  });
  await hooks.run(1_000);
  assert.ok(hasRun);
  assert.deepEqual(logged, [
    'cannot stop {"what":"c","reason":"never"}',
    'cannot stop {"what":"b","reason":"no"}',
  ]);
});

test('stops waiting for a hanging hook early enough to run the others', async () => {
  const logged: unknown[] = [];
  const hooks = new ShutdownHooks({ ...silentLog, warn: (_, fields) => logged.push(fields) });
  let hasRun = false;
  hooks.add('a', () => void (hasRun = true));
  for (const what of ['b', 'c', 'd']) hooks.add(what, () => new Promise<void>(() => {}));
  await hooks.run(300);
  assert.ok(hasRun);
  assert.deepEqual(logged, [{ what: 'd' }, { what: 'c' }, { what: 'b' }]);
});

test('runs each hook only once, even if called again', async () => {
  const hooks = new ShutdownHooks(silentLog);
  let count = 0;
  hooks.add('a', async () => {
    await new Promise(setImmediate);
    count += 1;
  });
  await Promise.all([hooks.run(1_000), hooks.run(1_000)]);
  await hooks.run(1_000);
  assert.equal(count, 1);
});
