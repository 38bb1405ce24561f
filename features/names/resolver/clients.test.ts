import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { UDP } from '../../../base/core/index.ts';
import { describeResponse, queryFor } from '../proxy/dns.test-support.ts';
import { refuse } from '../proxy/query.ts';
import { Clients } from './clients.ts';
import { type Client, pathKey } from './protocol.ts';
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

const PATH = { server: SERVER, protocol: UDP, isOfDocker: false };
const ALL = { lists: [], isOpen: true, isTrusted: true };

function open(context: TestContext, client?: Partial<Client>) {
  const opened = openParts(context);
  const clients = new Clients(opened.parts);
  opened.state.set('subject', String(IDENTITY), subjectOf(peersOf(egressTo('a.example', 80))));
  if (client !== undefined) clients.set('key', clientWith(client));
  return { ...opened, clients };
}

test('the query of an unknown client, or on an unknown path, is refused with a temporary error', (context) => {
  const { clients } = open(context, {});
  for (const client of ['10.0.0.99', CLIENT])
    for (const rules of [clients.direct(client, SERVER, UDP)!, clients.forwarded(client, SERVER, UDP)])
      assert.equal(
        describeResponse(refuse(queryFor('a.example'), rules, { port: 1, protocol: UDP })!),
        'a.example SERVFAIL',
      );
});

test('a client is found at its current addresses, also if the former owner of one is deleted later', (context) => {
  const { clients } = open(context, { addresses: [CLIENT, 'fd00::1'] });
  const containers = () => [CLIENT, 'fd00::1'].map((address) => clients.at(address)?.client.container);
  assert.deepEqual(containers(), ['bot', 'bot']);
  clients.set('key', clientWith());
  assert.deepEqual(containers(), ['bot', undefined]);
  clients.set('next', clientWith({ container: 'next' }));
  clients.set('key', undefined);
  assert.deepEqual([containers(), [...clients.all()].length], [['next', undefined], 1]);
});

test('a client keeps its aliases through an update, and shares them with no other', (context) => {
  const paths = new Map([[pathKey(PATH), { ...ALL, lists: ['names'] }]]);
  const { clients, state } = open(context, { paths });
  clients.direct(CLIENT, SERVER, UDP)?.onAlias?.('a.example', [{ name: 'cdn.test', ttl: 60 }]);
  state.set('selectors', 'names', ['a.example']);
  clients.set('key', clientWith({ paths }));
  clients.set('other', clientWith({ paths, addresses: ['10.0.0.2'] }));
  assert.deepEqual(
    [CLIENT, '10.0.0.2'].map((client) => clients.direct(client, SERVER, UDP)?.isAllowed('cdn.test')),
    [true, false],
  );
});

test('a query waits for nothing on a known path, at the gateway, or without DNS rules', (context) => {
  const { clients, asked } = open(context);
  for (const change of [
    { paths: new Map([[pathKey(PATH), ALL]]) },
    { gateways: new Map([[SERVER, []]]) },
    { hasNames: false },
  ]) {
    clients.set('key', clientWith(change));
    assert.equal(clients.prepare(CLIENT, SERVER, UDP), undefined);
  }
  void clients.prepare(CLIENT, SERVER, UDP, { expectsRules: true });
  assert.deepEqual(asked, [{ topic: 'refresh', client: CLIENT, path: PATH }]);
});

for (const [what, client, patienceMs] of [
  ['an unknown client', undefined, LONG_MS],
  ['a client without a namespace', { namespace: undefined, hasNames: false }, BRIEF_MS],
  ['a starting client without rules for its server', { namespace: undefined }, LONG_MS],
  ['a server without rules', {}, LONG_MS],
  ['a public server with foreseen rules', { elsewhere: new Map([[0n, new Map([[UDP, ALL]])]]) }, BRIEF_MS],
] as [string, Partial<Client> | undefined, number][])
  test(`a query waits up to ${patienceMs} ms for the agent in the case of ${what}`, async (context) => {
    const { clients, pass } = open(context, client);
    const waiting = clients.prepare(CLIENT, SERVER, UDP);
    await pass(patienceMs - 1);
    assert.equal(await outcomeOf(waiting), 'waiting');
    await pass(1);
    assert.equal(await outcomeOf(waiting), undefined);
  });

test("a query to Docker's server waits long for rules that it lacks, and otherwise not at all", async (context) => {
  const { clients, pass } = open(context, {});
  const waiting = clients.prepareForwarded(CLIENT, SERVER, UDP);
  await pass(LONG_MS - 1);
  assert.equal(await outcomeOf(waiting), 'waiting');
  clients.set('key', clientWith({ paths: new Map([[pathKey({ ...PATH, isOfDocker: true }), ALL]]) }));
  assert.equal(clients.prepareForwarded(CLIENT, SERVER, UDP), undefined);
});

test('queries share an open question, and the same one is asked at most every 100 ms', async (context) => {
  const { clients, asked, pass, reply } = open(context);
  const first = clients.refresh(CLIENT, LONG_MS);
  assert.equal(clients.refresh(CLIENT, LONG_MS), first);
  await reply(null);
  await pass(99);
  assert.deepEqual([clients.refresh(CLIENT, LONG_MS), asked.length], [undefined, 1]);
  void clients.refresh(CLIENT, LONG_MS, PATH);
  await pass(1);
  void clients.refresh(CLIENT, LONG_MS);
  assert.equal(asked.length, 3);
});

test('a query that may wait long does not share the question of one that gives up early', async (context) => {
  const { clients, pass } = open(context);
  const [brief, long] = [clients.refresh(CLIENT, BRIEF_MS), clients.refresh(CLIENT, LONG_MS)];
  await pass(BRIEF_MS);
  assert.notEqual(await outcomeOf(brief), 'waiting');
  assert.equal(await outcomeOf(long), 'waiting');
});
