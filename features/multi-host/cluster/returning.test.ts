import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { HostError, silentLog, UserError } from '../../../base/core/index.ts';
import { memoryStore } from '../../../base/kvstore/memory-store.test-support.ts';
import { keepRequest, readdressing, returnTask } from './returning.ts';

/** Runs the task twice, and resolves to the number of its attempts to join. */
async function attempts(
  isEvicted: boolean,
  code: string,
  Failure: typeof UserError | typeof HostError = UserError,
): Promise<number> {
  const store = memoryStore();
  await keepRequest(store, { token: 't' });
  let count = 0;
  const join = (): Promise<never> => (count++, Promise.reject(new Failure(code, 'no')));
  const { run } = returnTask({ store, log: silentLog, wasEvicted: async () => isEvicted, join });
  for (let round = 0; round < 2; round++) await Promise.allSettled([(run as () => Promise<void>)()]);
  return count;
}

test('an evicted host tries to return until it is refused, and one that has left does not try', async () => {
  assert.equal(await attempts(true, 'JOIN_PENDING'), 2);
  assert.equal(await attempts(true, 'CLUSTER_UNREACHABLE', HostError), 2);
  assert.equal(await attempts(true, 'JOIN_REFUSED'), 1);
  assert.equal(await attempts(false, 'JOIN_PENDING'), 0);
});

test('a container is restarted for its address only once', () => {
  const restarted: string[] = [];
  const readdress = readdressing({ restartForAddress: async (name) => restarted.push(name) > 0 }, silentLog);
  for (const name of ['web', 'db', 'web']) readdress(name);
  assert.deepEqual(restarted, ['web', 'db']);
});

test('a host that will not return has no request in its store', async () => {
  const store = memoryStore();
  await keepRequest(store, { token: 't' });
  await keepRequest(store);
  assert.deepEqual(await store.list(''), []);
});

test('the log has a container only if it was restarted', async () => {
  const logged: unknown[] = [];
  const log = { ...silentLog, warn: (_: string, fields?: object) => void logged.push(fields) };
  const readdress = readdressing({ restartForAddress: async (name) => name === 'web' }, log);
  for (const name of ['db', 'web']) readdress(name);
  await setImmediate();
  assert.deepEqual(logged, [{ container: 'web' }]);
});
