import assert from 'node:assert/strict';
import { test } from 'node:test';
import { BRIEF_MS } from './questions.ts';
import { RemoteNames } from './remote-names.ts';
import { CLIENT, openQuestions, outcomeOf } from './resolver.test-support.ts';

test('the agent is asked only for a name that another host may have, and at most every 100 ms', async (context) => {
  const { ask, asked, pass, reply } = openQuestions(context);
  const names = new RemoteNames(ask);
  assert.equal(names.prepare(CLIENT, 'a.example', false), undefined);
  void names.prepare(CLIENT, 'db', true);
  await reply({ replicas: ['10.0.1.1'] });
  await pass(99);
  assert.equal(names.prepare(CLIENT, 'db', true), undefined);
  assert.deepEqual(
    [asked, names.of('db')?.replicas],
    [[{ topic: 'remote', client: CLIENT, name: 'db' }], ['10.0.1.1']],
  );
  await pass(1);
  // The name has left weir's map with its last container.
  void names.prepare(CLIENT, 'db', false);
  await reply({ replicas: null });
  assert.equal(names.of('db')?.replicas, null);
});

test('while the agent is silent, a known name keeps its addresses, and a new one waits for a second', async (context) => {
  const { ask, pass, reply } = openQuestions(context);
  const names = new RemoteNames(ask);
  void names.prepare(CLIENT, 'db', true);
  await reply({ replicas: ['10.0.1.1'] });
  await pass(600_000);
  const waiting = ['db', 'web'].map((name) => names.prepare(CLIENT, name, true));
  await pass(BRIEF_MS);
  assert.deepEqual(await Promise.all(waiting.map(outcomeOf)), [undefined, 'waiting']);
  await pass(1000 - BRIEF_MS);
  assert.equal(await outcomeOf(waiting[1]), undefined);
  assert.deepEqual([names.of('db')?.replicas, names.of('web')], [['10.0.1.1'], undefined]);
});

test('the replies for the latest 1,024 names are kept', async () => {
  const names = new RemoteNames(async () => ({}));
  for (let at = 0; at <= 1024; at++) await names.prepare(CLIENT, `n${at}`, true);
  assert.deepEqual(
    ['n0', 'n1'].map((name) => names.of(name) !== undefined),
    [false, true],
  );
});

test('a change makes it forget the replies with that name or address, and a new agent all', async () => {
  const replies: Record<string, object> = {
    db: { replicas: ['10.0.1.1'] },
    web: { replicas: ['10.0.1.2', '10.0.0.2'] },
    'api.us.weir': { replicas: null },
    '1.1.0.10.in-addr.arpa': { container: 'Db.shop' },
  };
  const all = Object.keys(replies);
  const forgottenBy = async (keys?: string[]): Promise<string[]> => {
    const names = new RemoteNames(async (_, question) => replies[(question as { name: string }).name]);
    for (const name of all) await names.prepare(CLIENT, name, true);
    names.forget(keys && new Set(keys));
    return all.filter((name) => names.of(name) === undefined);
  };
  assert.deepEqual(await forgottenBy(['db', 'db.shop']), ['db', '1.1.0.10.in-addr.arpa']);
  assert.deepEqual(await forgottenBy(['10.0.0.2', 'api.us.weir']), ['web', 'api.us.weir']);
  assert.deepEqual(await forgottenBy(['other', '10.0.0.3']), []);
  assert.deepEqual(await forgottenBy(), all);
});
