import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { test } from 'node:test';
import { Queue } from './queue.ts';
import { writeWebhooks } from './receiver.test-support.ts';
import { readWebhookFile } from './webhook-file.ts';

const NOTIFICATION = { kind: 'denied', id: 'a1', text: 'text', time: '2026-05-04T03:02:01.000Z' } as const;

test('a saved queue is damaged if a number is beyond the last one, or a text is none', async () => {
  const { file } = writeWebhooks('');
  const state = {
    last: 1,
    settled: 0,
    positions: {},
    waiting: [{ ...NOTIFICATION, number: 1 }],
    reported: {},
  };
  const loads = (change: object): Promise<boolean> => {
    writeFileSync(file, JSON.stringify({ ...state, ...change }));
    return new Queue(file).load();
  };
  assert.deepEqual(
    [await loads({}), await loads({ settled: 2 }), await loads({ reported: { docker: 7 } })],
    [true, false, false],
  );
  assert.equal(await loads({ records: { key: { urgent: 'many' } } }), false);
});

test('a webhook gets only what it lacks, and the queue keeps only what some webhook lacks', async () => {
  const { file } = writeWebhooks('');
  const queue = new Queue(file);
  for (const id of ['a', 'b', 'c']) queue.add({ ...NOTIFICATION, id });
  queue.advance('slow', 1);
  queue.advance('fast', 2);
  assert.deepEqual(queue.batchFor('fast'), { notifications: [{ ...NOTIFICATION, id: 'c' }], omitted: 0 });
  assert.deepEqual([queue.trim(['slow', 'fast']), queue.trim(['slow', 'fast'])], [true, false]);
  await queue.save();
  assert.deepEqual(readFileSync(file, 'utf8').match(/(?<="id":")\w/g), ['b', 'c']);
});

test('a file of webhooks that cannot be used says why', () => {
  const problemOf = (path: string): string => readWebhookFile(path).problems.join();
  const { folder, file } = writeWebhooks('json http://[');
  assert.match(problemOf(file), /:1: write a URL that starts with/);
  assert.match(problemOf(folder), /is not a file of at most/);
  assert.match(problemOf(`${file}/below`), /^cannot read .*: ENOTDIR$/);
  writeFileSync(file, Buffer.from([0xfe, 0xff, 0]));
  assert.match(problemOf(file), /:1: write one of/);
});

test('a withdrawn notification is neither sent nor counted as omitted, unless it is urgent', () => {
  const queue = new Queue(writeWebhooks('').file);
  for (const each of [
    NOTIFICATION,
    { ...NOTIFICATION, urgent: true as const },
    { ...NOTIFICATION, id: 'b2' },
  ])
    queue.add(each);
  queue.withdraw('a1');
  const { notifications, omitted } = queue.batchFor('key');
  assert.deepEqual(
    [notifications.map(({ id, urgent }) => `${id} ${urgent}`), omitted],
    [['a1 true', 'b2 undefined'], 0],
  );
});
