import assert from 'node:assert/strict';
import { test } from 'node:test';
import { downHost, questionsTo } from './questions.test-support.ts';
import { ANSWER_MS, OBSERVATIONS_QUESTION, Questions } from './questions.ts';

test('asking all hosts returns the answers, and the reason for each host without one, by name', async () => {
  const questions = questionsTo({ e: () => 5, d: downHost, c: () => undefined, b: 'same', a: () => 1 });
  questions.handle('number', () => Promise.reject(new Error('the disk is full')));
  const { answers, unavailable } = await questions.askAll('number', {});
  assert.equal([...answers].join(' '), 'a,1 e,5');
  assert.deepEqual(unavailable, [
    { node: 'b', reason: 'the disk is full' },
    { node: 'c', reason: 'it has an older version of weir' },
    { node: 'd', reason: 'no answer' },
  ]);
});

test('a question has the default timeout and goes to all hosts, unless it names others', async () => {
  const questions = questionsTo({ a: (_body, timeout) => timeout, b: (_body, timeout) => timeout });
  assert.deepEqual([...(await questions.askAll('any', {})).answers.values()], [ANSWER_MS, ANSWER_MS]);
  const { answers } = await questions.askAll('any', {}, { hosts: ['b'], timeout: { fullMs: 1 } });
  assert.deepEqual([...answers], [['b', { fullMs: 1 }]]);
});

test('questions are sent as weir 0.5.0 reads them', async () => {
  const sent: unknown[] = [];
  const questions = new Questions();
  const replies = [{ answer: 4 }, { seen: [] }];
  const request = async (_node: string, _port: number, message: unknown) => replies[sent.push(message) - 1];
  questions.connect({ peers: new Map(), channel: { request } });
  assert.equal(await questions.ask('old', 'double', 2), 4);
  assert.deepEqual(await questions.ask('old', OBSERVATIONS_QUESTION, { seconds: 60 }), { seen: [] });
  assert.deepEqual(sent, [{ observe: { question: 'double', body: 2 } }, { observe: { seconds: 60 } }]);
});

test('questions of weir 0.5.0 and bare ones get a reply, and other messages get none', async () => {
  const questions = new Questions();
  questions.handle('double', (number: number) => number * 2);
  questions.handle(OBSERVATIONS_QUESTION, ({ seconds }: { seconds: number }) => ({ seen: [seconds] }));
  const question = { question: 'double', body: 2 };
  assert.deepEqual(await questions.reply({ observe: { ...question, seconds: 0 } }), { answer: 4 });
  assert.deepEqual(await questions.reply({ observe: { seconds: 60 } }), { seen: [60] });
  assert.deepEqual(await questions.reply(question), { answer: 4 });
  assert.equal(questions.reply({ containers: [], isCutOff: true }), undefined);
});
