import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { answerWithName } from './answer.ts';
import { ALLOWED, DENIED, describeResponse, queryFor, responseTo, TYPE } from './dns.test-support.ts';
import { type NameRules, reportAndDeliver } from './name-rules.ts';
import { answerItself, handleQuery } from './query.ts';

const QUERY = queryFor('api.example');

test('only servers whose rules allow a name are asked; if there is none, the first one refuses or audits', () => {
  const handle = (...all: NameRules[]): unknown => {
    const routes = all.map((rules, at) => ({ rules, at }));
    const result = handleQuery(QUERY, { client: { port: 1, protocol: 6 }, routes: () => routes });
    return Buffer.isBuffer(result) ? describeResponse(result) : result.map(({ at }) => at);
  };
  assert.deepEqual(handle(DENIED, ALLOWED, DENIED, ALLOWED), [1, 3]);
  assert.deepEqual(handle({ ...DENIED, isAudited: () => true }, DENIED), [0, 1]);
  assert.deepEqual([handle(DENIED, DENIED), handle()], ['api.example REFUSED', []]);
});

test('the resolver answers questions for addresses that it chooses, and reports them first', async () => {
  const outcome = async (ownAddresses: NameRules['ownAddresses'], query = QUERY): Promise<unknown[]> => {
    const events: string[] = [];
    const rules = {
      ...ALLOWED,
      ...(ownAddresses && { ownAddresses }),
      onAnswer: (name: string) => void events.push(name),
    };
    const isOwn = answerItself(
      query,
      rules,
      true,
      (response) => void events.push(describeResponse(response)),
    );
    await setImmediate();
    return [isOwn, ...events];
  };
  const chosen = async (): Promise<string[]> => ['198.18.0.1'];
  assert.deepEqual(await outcome(chosen), [true, 'api.example', 'api.example 198.18.0.1']);
  assert.deepEqual(await outcome(async () => undefined), [true, 'api.example SERVFAIL']);
  assert.deepEqual(await outcome(() => Promise.reject(new Error('too many'))), [
    true,
    'api.example SERVFAIL',
  ]);
  assert.deepEqual(await outcome(chosen, queryFor('api.example', { type: TYPE.TXT })), [false]);
  assert.deepEqual([await outcome(undefined), await outcome(() => undefined)], [[false], [false]]);
});

test('an address that the resolver has chosen does not reach the client if the rules withhold it', async () => {
  const rules = { ...ALLOWED, ownAddresses: async () => ['10.0.0.1'], withholds: () => true };
  const response = await new Promise<Buffer>((resolve) => void answerItself(QUERY, rules, true, resolve));
  assert.equal(describeResponse(response), 'api.example NXDOMAIN');
});

test('a response with addresses waits for the proxy, and one without does not', async () => {
  const delivered: string[] = [];
  let load = (): void => {};
  const loaded = new Promise<boolean>((resolve) => void (load = () => resolve(true)));
  const rules = { ...ALLOWED, onAnswer: () => loaded };
  reportAndDeliver(responseTo(QUERY), rules, () => delivered.push('address'));
  reportAndDeliver(responseTo(QUERY, []), rules, () => delivered.push('empty'));
  await setImmediate();
  assert.deepEqual(delivered, ['empty']);
  load();
  await setImmediate();
  assert.deepEqual(delivered, ['empty', 'address']);
});

test('a response whose addresses cannot be allowed is replaced by SERVFAIL without them', async () => {
  const rules = { ...ALLOWED, onAnswer: async () => false };
  const refusal = await new Promise<Buffer | undefined>((resolve) =>
    reportAndDeliver(responseTo(QUERY), rules, resolve),
  );
  assert.deepEqual([describeResponse(refusal!), refusal!.length], ['api.example SERVFAIL', QUERY.length]);
});

test('a response without aliases reports none', (context) => {
  const [onAlias, deliver] = [context.mock.fn(), context.mock.fn()];
  reportAndDeliver(responseTo(QUERY), { ...ALLOWED, onAlias }, deliver);
  assert.deepEqual([onAlias.mock.callCount(), deliver.mock.callCount()], [0, 1]);
});

test('the resolver does not answer a query itself whose question it cannot read', () => {
  const rules = { ...ALLOWED, ownAddresses: async () => ['198.18.0.1'] };
  const cut = queryFor('a.example').subarray(0, -1);
  assert.equal(
    answerItself(cut, rules, true, () => assert.fail('it has no question')),
    false,
  );
  assert.equal(answerWithName(cut, 'db.shop'), undefined);
});
