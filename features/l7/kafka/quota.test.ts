import assert from 'node:assert/strict';
import { getEventListeners } from 'node:events';
import { test } from 'node:test';
import { Quota } from './quota.ts';

test('a client gets at most its share, and all together at most the total', () => {
  const quota = new Quota(3, 5);
  assert.deepEqual(
    [quota.take('a', 2), quota.take('a', 2), quota.take('a', 1), quota.take('b', 3), quota.take('b', 2)],
    [true, false, true, false, true],
  );
  quota.release('b', 2);
  quota.release('a', 1);
  assert.deepEqual([quota.take('a', 2), quota.take('b', 3)], [false, true]);
});

test('a release serves each waiting client that then fits, and none twice or after it has given up', async () => {
  const quota = new Quota(4, 4);
  const [{ signal }, impatient] = [new AbortController(), new AbortController()];
  assert.deepEqual(
    [await quota.wait('a', 1, AbortSignal.abort()), await quota.wait('a', 4, signal)],
    [false, true],
  );
  const served: string[] = [];
  const wait = (client: string, amount: number, until = signal): Promise<unknown> =>
    quota.wait(client, amount, until).then((isTaken) => served.push(`${client} ${isTaken}`));
  const [gone, large, small] = [wait('gone', 1, impatient.signal), wait('large', 2), wait('small', 1)];
  impatient.abort();
  quota.release('a', 1);
  await Promise.all([gone, small]);
  assert.deepEqual(served, ['gone false', 'small true']);
  quota.release('a', 3);
  await large;
  assert.deepEqual(
    [quota.take('b', 2), quota.take('b', 1), getEventListeners(signal, 'abort')],
    [false, true, []],
  );
});
