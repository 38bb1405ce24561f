import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from './random.test-support.ts';
import { filterInSteps, inTurns, jsonInSteps, JsonList, type Steps } from './steps.ts';
import { countSteps, countTurns } from './turns.test-support.ts';

test('the event loop turns after each ten milliseconds of steps, and not during a short computation', async () => {
  let now = 0;
  function* taking(ms: number): Steps<number> {
    for (let step = 0; step < ms; step++) yield void now++;
    return ms;
  }
  const run = (ms: number): Promise<unknown> => countTurns(() => inTurns(taking(ms), { now: () => now }));
  assert.deepEqual(await run(9), { result: 9, turns: 0 });
  assert.deepEqual(await run(35), { result: 35, turns: 3 });
});

test('steps leave out a turn that other work has made long, but never two in a row', async () => {
  let now = 0;
  const order: string[] = [];
  const work = (name: string): void => void (order.push(name), (now += 10));
  function* steps(): Steps<void> {
    for (let step = 0; step < 3; step++) yield work('step');
  }
  const other = (): void => {
    work('other');
    next = setImmediate(other);
  };
  let next = setImmediate(other);
  await inTurns(steps(), { now: () => now });
  clearImmediate(next);
  assert.equal(order.join(' '), 'step other other step other other step other other');
});

test('a long list is filtered and encoded in several steps', () => {
  const list = Array.from({ length: 250 }, (_, at) => at);
  assert.deepEqual(countSteps(filterInSteps(list, (at) => at % 100 === 7)), {
    result: [7, 107, 207],
    steps: 2,
  });
  const value = { none: undefined, list, ü: [] };
  const { result, steps } = countSteps(jsonInSteps(value));
  assert.deepEqual([Buffer.concat(result).toString(), steps], [JSON.stringify(value), 2]);
});

test('the parts of any value are its JSON', async () => {
  for (const value of await fc.sample(fc.jsonValue(), { numRuns: 100 }))
    assert.equal(Buffer.concat(countSteps(jsonInSteps(value)).result).toString(), JSON.stringify(value));
});

test('a list for JSON encodes its items by the hundred, and has the JSON of an array', () => {
  for (const length of [0, 1, 100, 250]) {
    const list = new JsonList<object>();
    let encoded = 0;
    for (let at = 0; at < length; at++) list.push({ toJSON: () => (encoded++, `ü${at}`) });
    assert.equal(encoded, length - (length % 100));
    const text = Buffer.concat(countSteps(jsonInSteps({ list })).result).toString();
    assert.equal(text, JSON.stringify({ list: Array.from({ length }, (_, at) => `ü${at}`) }));
  }
});
