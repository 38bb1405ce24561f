import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { PUBLIC_NAMES } from '../../../policy/index.ts';
import { describeResponse, queryFor, responseTo } from '../proxy/dns.test-support.ts';
import { reportAndDeliver } from '../proxy/name-rules.ts';
import { Answers } from './answers.ts';
import type { Subject } from './protocol.ts';
import { BRIEF_MS, LONG_MS } from './questions.ts';
import {
  CLIENT,
  clientWith,
  egressTo,
  IDENTITY,
  openParts,
  outcomeOf,
  peersOf,
  subjectOf,
} from './resolver.test-support.ts';

const [FIRST, SECOND] = ['198.51.100.1', '198.51.100.2'];
const EGRESS = [egressTo('a.example', 80), egressTo('b.example', 80), egressTo('ssh.example', 22)];

function open(context: TestContext, change: Partial<Subject> = {}, peers = peersOf(...EGRESS)) {
  const opened = openParts(context);
  opened.state.set('subject', String(IDENTITY), subjectOf(peers, change));
  const answers = new Answers(opened.parts, clientWith);
  return {
    ...opened,
    answers,
    allow: (name: string, ...addresses: string[]) => answers.allow([name], addresses, 60),
    peerAt: (address: string) => opened.map.entries.get(`7 ${IDENTITY} ${address}`),
    peerOf: (...selectors: string[]) => peers.ensure({ selectors, within: undefined })!.id,
  };
}

test('each new address takes one write and no question, and a known one takes none', (context) => {
  const { allow, map, asked, records, peerAt, peerOf } = open(context);
  const results = [allow('a.example', FIRST), allow('a.example', FIRST, SECOND), allow('b.example', SECOND)];
  const peer = peerOf('a.example');
  assert.deepEqual([results, asked], [[undefined, undefined, undefined], []]);
  assert.deepEqual([map.writes, peerAt(FIRST), peerAt(SECOND)], [2, peer, peer]);
  assert.deepEqual(records[1], {
    ...{ type: 'learned', container: 'bot', number: 7, identity: IDENTITY, client: CLIENT },
    ...{ name: 'a.example', addresses: [FIRST, SECOND], ttl: 60, written: [[SECOND, peer]] },
  });
});

test('an address of two names gets the union of their grants, also from a new process', (context) => {
  const { allow, parts, map, peerAt, peerOf } = open(context);
  void allow('a.example', FIRST);
  const next = new Answers(parts, clientWith);
  for (const name of ['ssh.example', 'a.example']) assert.equal(next.allow([name], [FIRST], 60), undefined);
  assert.deepEqual([peerAt(FIRST), map.writes], [peerOf('a.example', 'ssh.example'), 2]);
  assert.notEqual(peerAt(FIRST), peerOf('ssh.example'));
});

test('an equal answer is logged again only after a second, or after a change of the items', async (context) => {
  const { allow, records, pass, state } = open(context);
  const count = (): number => (void allow('a.example', FIRST), records.length);
  assert.deepEqual([count(), count()], [1, 1]);
  await pass(1001);
  assert.deepEqual([count(), count()], [2, 2]);
  state.set('selectors', 'key', []);
  assert.equal(count(), 3);
});

test('internal addresses, and those of a name in no rule, are logged but never written', (context) => {
  const { allow, map, state, records } = open(context);
  state.set('host', '', {
    inside: ['10.0.0.0/24', SECOND],
    nameless: [],
    addresses: [],
    hasMesh: false,
    directDomains: [],
  });
  const internal = [
    '10.0.0.2',
    SECOND,
    '127.0.0.1',
    '169.254.1.1',
    '224.0.0.1',
    '::1',
    'fe80::1',
    '64:ff9b::a00:2',
  ];
  assert.deepEqual([allow('a.example', ...internal), allow('other.example', FIRST)], [undefined, undefined]);
  assert.deepEqual([map.writes, records.length], [0, 2]);
});

type Opened = ReturnType<typeof open>;

function fill({ allow }: Opened): void {
  void allow('a.example', ...Array.from({ length: 8192 }, (_, at) => `198.18.${at >> 8}.${at & 0xff}`));
}

const LACKS: Record<string, (opened: Opened) => unknown> = {
  'the policy has no peer': ({ state }) =>
    state.set('subject', String(IDENTITY), subjectOf(peersOf(...EGRESS), { peers: new Map() })),
  'the address has a peer that the resolver does not know': ({ map }) =>
    map.entries.set(`7 ${IDENTITY} ${FIRST}`, 99),
  'the map is full': ({ map }) => (map.isFull = true),
  'the container has 8,192 unread addresses': fill,
};

for (const [condition, cause] of Object.entries(LACKS)) {
  test(`an answer waits for the agent if ${condition}`, async (context) => {
    const opened = open(context);
    cause(opened);
    const [{ writes }, waiting] = [{ ...opened.map }, opened.allow('a.example', FIRST)];
    assert.deepEqual([await outcomeOf(waiting), opened.map.writes], ['waiting', writes]);
    assert.deepEqual(opened.asked, [{ topic: 'prepare', names: ['a.example'] }]);
    await opened.reply(null);
    assert.equal(await outcomeOf(waiting), true);
  });

  test(`a query gets SERVFAIL if ${condition} and the agent is silent`, async (context) => {
    const opened = open(context);
    cause(opened);
    const [response, delivered] = [responseTo(queryFor('a.example')), [] as string[]];
    const rules = {
      isAllowed: () => true,
      onAnswer: (name: string, found: string[]) => opened.allow(name, ...found),
    };
    for (const ms of [LONG_MS, 0]) {
      reportAndDeliver(response, rules, (refusal) => delivered.push(describeResponse(refusal ?? response)));
      await opened.pass(ms);
      assert.deepEqual(delivered.splice(0), ['a.example SERVFAIL']);
    }
  });
}

test('at the limit of unread addresses, known ones still get grants, and new ones do after the agent has read', (context) => {
  const opened = open(context);
  fill(opened);
  assert.deepEqual([opened.allow('ssh.example', '198.18.0.1'), opened.map.writes], [undefined, 8193]);
  opened.answers.noteRead();
  assert.deepEqual([opened.allow('a.example', FIRST), opened.map.writes], [undefined, 8194]);
});

test('while the proxy loads rules, an answer waits, but is delivered if the agent is silent', async (context) => {
  const { allow, map, pass } = open(context, { isLoading: true });
  const waiting = allow('a.example', FIRST);
  assert.deepEqual([await outcomeOf(waiting), map.writes], ['waiting', 1]);
  await pass(LONG_MS);
  assert.deepEqual([await outcomeOf(waiting), allow('a.example', SECOND)], [true, undefined]);
});

test('an intercepted name waits for the proxy once in 30 seconds, then only briefly, and again after a change', async (context) => {
  const peers = peersOf(egressTo('tls.example', 443, { rules: { http: [{ method: 'GET' }] } }));
  peers.ensure({ selectors: ['tls.example'], within: undefined });
  const { allow, answers, pass, reply } = open(context, {}, peers);
  assert.equal(await outcomeOf(allow('tls.example', FIRST)), 'waiting');
  await reply(null);
  await pass(28_000);
  assert.equal(allow('tls.example', FIRST), undefined);
  await pass(2000);
  const again = allow('tls.example', FIRST);
  await pass(BRIEF_MS);
  assert.equal(await outcomeOf(again), true);
  answers.forget();
  assert.equal(await outcomeOf(allow('tls.example', FIRST)), 'waiting');
});

test('an address without grants waits for the proxy if that needs every address', async (context) => {
  const selectors = new Map([[PUBLIC_NAMES, 1n]]);
  const { allow, map } = open(context, {
    grants: { ...peersOf(...EGRESS).grants.table, selectors, interceptsAll: true },
  });
  assert.equal(await outcomeOf(allow('intranet.example', '192.168.1.1')), 'waiting');
  assert.equal(map.writes, 0);
});
