import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { ProxiedAddresses } from './proxied-addresses.ts';
import { BRIEF_MS, LONG_MS } from './questions.ts';
import {
  CLIENT,
  clientWith,
  egressTo,
  IDENTITY,
  openParts,
  outcomeOf,
  peersOf,
  SERVER,
  subjectOf,
} from './resolver.test-support.ts';

const SYNTHETIC = ['198.18.0.1'];

function open(context: TestContext, { isAudited = false, isProxied = true } = {}) {
  const opened = openParts(context);
  const { parts, state } = opened;
  state.set(
    'subject',
    String(IDENTITY),
    subjectOf(peersOf(egressTo('a.example', 80)), isProxied ? { proxied: 'names' } : {}),
  );
  state.set('selectors', 'names', ['*.example', 'db']);
  state.set('host', '', {
    inside: [],
    nameless: [],
    addresses: [],
    hasMesh: false,
    directDomains: ['corp.example'],
  });
  const addresses = new ProxiedAddresses(parts, () => clientWith({ isAudited, searchDomains: ['lan'] }));
  return {
    ...opened,
    addresses,
    of: (name: string) => addresses.of(name, SERVER, (each) => each === 'listed.test'),
  };
}

test('without an upstream proxy, the server answers all names', (context) => {
  assert.equal(open(context, { isProxied: false, isAudited: true }).of('a.example'), undefined);
});

test('the server answers excepted and local names, and those in no rule', (context) => {
  const { of, asked } = open(context);
  for (const name of ['corp.example', 'db', 'other.test']) assert.equal(of(name), undefined, name);
  assert.deepEqual(asked, []);
});

test('in audit mode, the agent also chooses addresses for a denied name, unless it is a search attempt', (context) => {
  const { of, asked } = open(context, { isAudited: true });
  for (const name of ['listed.test', 'other.lan', 'other.test']) void of(name);
  assert.deepEqual(asked, [
    { topic: 'proxied', client: CLIENT, name: 'other.test', server: SERVER, isAudited: true },
  ]);
});

test('addresses are used for a second without a question, unless the rules change', async (context) => {
  const { of, addresses, pass, reply } = open(context);
  const first = of('a.example');
  await reply(SYNTHETIC);
  await pass(999);
  assert.deepEqual([await first, await outcomeOf(of('a.example'))], [SYNTHETIC, SYNTHETIC]);
  addresses.forget();
  const second = of('a.example');
  await reply(['203.0.113.1']);
  assert.deepEqual(await second, ['203.0.113.1']);
  await pass(1000);
  const third = of('a.example');
  await reply(null);
  assert.equal(await third, undefined);
});

test('while the agent is silent, a known name keeps its addresses, and the query for a new one fails', async (context) => {
  const { of, pass, reply } = open(context);
  void of('a.example');
  await reply(SYNTHETIC);
  await pass(600_000);
  const waiting = [of('a.example'), of('b.example')];
  await pass(BRIEF_MS);
  assert.deepEqual(await Promise.all(waiting.map(outcomeOf)), [SYNTHETIC, 'waiting']);
  await pass(LONG_MS);
  const later = [waiting[1], of('a.example'), of('b.example')];
  assert.deepEqual(await Promise.all(later.map(outcomeOf)), [undefined, SYNTHETIC, undefined]);
});
