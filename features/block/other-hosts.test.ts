import assert from 'node:assert/strict';
import { test } from 'node:test';
import { OtherHosts } from './other-hosts.ts';

test('a host whose import outlasts a question is asked again until it has finished', async (context) => {
  context.mock.timers.enable({ apis: ['setTimeout'] });
  const handlers = new Map<string, (body: never) => unknown>();
  let asked = 0;
  const ask = async (_node: string, question: string, body: unknown): Promise<unknown> => {
    const answer = handlers.get(question)!(body as never);
    asked++;
    context.mock.timers.tick(5_000);
    return answer;
  };
  const done = { list: 'a', entries: 1, added: 1, removed: 0, warnings: ['late'] };
  const others = new OtherHosts(
    { others: ['b'], ask, handle: (question, handler) => void handlers.set(question, handler) },
    () => new Promise((resolve) => void setTimeout(resolve, 19_000, done)),
  );
  const outcomes = await others.repeat({ how: 'import', list: 'a', query: { allHosts: true } }, []);
  assert.deepEqual([outcomes, asked], [[{ node: 'b', state: 'changed', messages: ['late'] }], 4]);
});
