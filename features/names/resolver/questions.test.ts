import assert from 'node:assert/strict';
import { test } from 'node:test';
import { BRIEF_MS, LONG_MS } from './questions.ts';
import { openQuestions, outcomeOf } from './resolver.test-support.ts';

const QUESTION = { client: '10.0.0.1', name: 'db' };

test('each question gets its own reply', async (context) => {
  const { ask, asked, reply } = openQuestions(context);
  const [first, second] = ['a', 'b'].map((name) => ask('remote', { ...QUESTION, name }, BRIEF_MS));
  await reply({ container: 'b' });
  assert.deepEqual([await outcomeOf(first), await outcomeOf(second)], ['waiting', { container: 'b' }]);
  assert.deepEqual(asked[0], { topic: 'remote', client: '10.0.0.1', name: 'a' });
});

test('a silent agent delays only the first questions, until it is heard again', async (context) => {
  const { ask, asked, pass, questions } = openQuestions(context);
  await pass(60_000);
  const waiting = [ask('remote', QUESTION, BRIEF_MS)];
  await pass(BRIEF_MS - 1);
  waiting.push(ask('remote', QUESTION, BRIEF_MS));
  assert.deepEqual(await Promise.all(waiting.map(outcomeOf)), ['waiting', 'waiting']);
  await pass(1);
  assert.deepEqual(await Promise.all(waiting.map(outcomeOf)), [undefined, undefined]);
  assert.deepEqual([ask('remote', QUESTION, BRIEF_MS), asked.length], [undefined, 2]);
  assert.equal(await outcomeOf(ask('remote', QUESTION, LONG_MS)), 'waiting');
  await pass(LONG_MS - BRIEF_MS);
  assert.equal(ask('remote', QUESTION, LONG_MS), undefined);
  questions.noteHeard();
  assert.equal(await outcomeOf(ask('remote', QUESTION, BRIEF_MS)), 'waiting');
});

test('a question stays open while the agent sends other messages', async (context) => {
  const { ask, pass, questions } = openQuestions(context);
  const waiting = ask('remote', QUESTION, BRIEF_MS);
  for (let count = 0; count < 3; count++) {
    await pass(BRIEF_MS - 1);
    questions.noteHeard();
  }
  assert.equal(await outcomeOf(waiting), 'waiting');
  await pass(BRIEF_MS);
  assert.equal(await outcomeOf(waiting), undefined);
});

test('the silence begins when the agent ends, and the next agent gets the open questions', async (context) => {
  const { ask, asked, pass, questions, reply, send } = openQuestions(context);
  questions.connect(undefined);
  await pass(BRIEF_MS);
  assert.equal(ask('remote', QUESTION, BRIEF_MS), undefined);
  const waiting = ask('remote', QUESTION, LONG_MS);
  assert.equal(asked.length, 0);
  questions.connect(send);
  await reply({ container: 'db' });
  assert.deepEqual(await outcomeOf(waiting), { container: 'db' });
});

test('at most 1,024 questions are open', async (context) => {
  const { ask, reply } = openQuestions(context);
  const all = Array.from({ length: 1025 }, () => ask('remote', QUESTION, LONG_MS));
  assert.equal(all.indexOf(undefined), 1024);
  await reply({});
  assert.notEqual(ask('remote', QUESTION, LONG_MS), undefined);
});
