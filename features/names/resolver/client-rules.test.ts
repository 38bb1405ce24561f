/** rules/dns-rules.test.ts and rules/dns-answers.test.ts test these rules together with the agent's side. */
import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { UDP } from '../../../base/core/index.ts';
import { describeResponse, queryFor } from '../proxy/dns.test-support.ts';
import { TYPE } from '../proxy/message.ts';
import { refuse } from '../proxy/query.ts';
import { ClientRules } from './client-rules.ts';
import { type Client, pathKey, type Subject } from './protocol.ts';
import {
  CLIENT,
  clientWith,
  egressTo,
  IDENTITY,
  openParts,
  peersOf,
  SERVER,
  subjectOf,
} from './resolver.test-support.ts';

const PATH = { server: SERVER, protocol: UDP, isOfDocker: true };
const PORT = { port: 4000, protocol: UDP };
const LISTED = { lists: ['names'], isOpen: true, isTrusted: true };

/** `code` returns the error code of a query, or "forwarded". */
function open(context: TestContext, subject: Partial<Subject>, client: Partial<Client> = {}) {
  const opened = openParts(context);
  const { parts, state } = opened;
  state.set('subject', String(IDENTITY), subjectOf(peersOf(egressTo('alice.example', 25)), subject));
  state.set('selectors', 'names', ['alice.example', 'wiki.eu.corp.example']);
  state.set('siblings', CLIENT, { networks: [], links: ['db.shop'], isPartial: false });
  const paths = new Map([[pathKey(PATH), LISTED]]);
  const rules = new ClientRules(
    parts,
    clientWith({ paths, searchDomains: ['lan', 'corp.example'], ...client }),
  );
  const code = (name: string, type: number = TYPE.A): string | undefined => {
    const refusal = refuse(queryFor(name, { type }), rules.on(PATH)!, PORT);
    return refusal === undefined ? 'forwarded' : describeResponse(refusal).split(' ')[1];
  };
  return { ...opened, rules, code };
}

test('a denied lookup of a protected service gets SERVFAIL, and is logged', (context) => {
  const { code, records } = open(context, { temporary: 'always' });
  for (const type of [TYPE.A, TYPE.AAAA, TYPE.MX]) assert.equal(code('bob.example', type), 'SERVFAIL');
  assert.equal(code('alice.example'), 'forwarded');
  assert.deepEqual(
    records.map(({ type }) => type),
    ['denied', 'denied', 'denied', 'forwarded'],
  );
});

for (const [domain, expected] of [
  ['alice.example', 'forwarded'],
  ['bob.example', 'SERVFAIL'],
] as const)
  test(`another container gets SERVFAIL only from its MX query for ${domain} on`, (context) => {
    const { code } = open(context, { temporary: 'mail' });
    assert.deepEqual(
      [code('mx.example'), code(domain, TYPE.MX), code('mx.example')],
      ['NXDOMAIN', expected, 'SERVFAIL'],
    );
  });

test('a sandbox gets no temporary error, not even for MX', (context) => {
  const { code } = open(context, { temporary: 'never' });
  assert.deepEqual([code('bob.example', TYPE.MX), code('bob.example')], ['NXDOMAIN', 'NXDOMAIN']);
});

test('a reverse lookup and a name without a dot get no temporary error', (context) => {
  const { code } = open(context, { temporary: 'always' });
  assert.deepEqual(
    [code('1.2.0.192.in-addr.arpa', TYPE.PTR), code('db'), code('db', TYPE.MX)],
    ['NXDOMAIN', 'NXDOMAIN', 'NXDOMAIN'],
  );
});

test('a search attempt gets NXDOMAIN, and that of a mail sender only if the search will succeed', (context) => {
  const { code } = open(context, { temporary: 'always' });
  const succeeding = ['alice.example.lan', 'db.shop.corp.example', 'wiki.eu'];
  for (const name of [...succeeding, 'mx.corp.example']) assert.equal(code(name), 'NXDOMAIN', name);
  assert.equal(code('corp.example.lan', TYPE.MX), 'SERVFAIL');
  for (const name of succeeding) assert.equal(code(name), 'NXDOMAIN', name);
  assert.equal(code('mx.corp.example'), 'SERVFAIL');
});

test('a list of names that the resolver lacks allows nothing, until it arrives', (context) => {
  const { code, state } = open(context, {});
  state.set('selectors', 'names', undefined);
  assert.equal(code('alice.example'), 'NXDOMAIN');
  state.set('selectors', 'names', ['*.example']);
  assert.equal(code('alice.example'), 'forwarded');
});

test('only a public server that the container has chosen gets the rules for any other server', (context) => {
  const { rules, state } = open(context, {}, { elsewhere: new Map([[0n, new Map([[UDP, LISTED]])]]) });
  state.set('host', '', {
    inside: [],
    nameless: ['203.0.113.9'],
    addresses: [],
    hasMesh: false,
    directDomains: [],
  });
  const isKnown = (change: object): boolean =>
    rules.on({ server: '203.0.113.1', protocol: UDP, isOfDocker: false, ...change }) !== undefined;
  const others = [
    { isOfDocker: true },
    { protocol: 6 },
    { server: '192.168.1.1' },
    { server: '203.0.113.9' },
  ];
  assert.deepEqual([{}, ...others].map(isKnown), [true, false, false, false, false]);
});

for (const isAudited of [false, true])
  test(`a denial of a local name is logged, and ${isAudited ? 'not enforced in audit mode' : 'enforced'}`, (context) => {
    const denials: Subject['denials'] = [
      { selector: 'db', rule: 3, of: 'name' },
      { selector: 'git', rule: 4, of: 'address' },
    ];
    const { rules, records } = open(context, { denials }, { isAudited });
    const refused = ['db', 'git', 'web'].filter((name) =>
      rules.local(SERVER, UDP)?.refusesLocal?.(name, PORT),
    );
    assert.deepEqual(refused, isAudited ? [] : ['db', 'git']);
    assert.deepEqual(
      records.map((each) => each.type === 'denied' && [each.rule, each.isAudited]),
      [
        [3, isAudited],
        [4, isAudited],
      ],
    );
  });

test('the use of a server is logged once a second', async (context) => {
  const { code, pass, records } = open(context, {});
  const counts: number[] = [];
  for (const ms of [0, 999, 1]) {
    await pass(ms);
    code('alice.example');
    counts.push(records.length);
  }
  assert.deepEqual(counts, [1, 1, 2]);
});
