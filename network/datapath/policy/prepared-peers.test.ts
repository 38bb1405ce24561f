/** What a DNS answer costs, and which numbers its peers have. */
import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { NamedPeers, NameSelectors, PUBLIC_NAMES, RuleIndex, type Rule } from '../../../policy/index.ts';
import type { FakeMaps } from '../fake-maps.test-support.ts';
import { parsed } from './enforcement.test-support.ts';
import { CONTAINER, started, toName, withItems } from './named-addresses.test-support.ts';

const [A, B] = ['198.51.100.1', '198.51.100.2'];

/** Returns a list that gets the name of the map for each entry that is written or deleted. */
function watchWrites(fake: FakeMaps): string[] {
  const writes: string[] = [];
  for (const name of ['named', 'policy', 'request', 'ipcache'])
    fake.raw(`weir_${name}`).onStep = () => void writes.push(name);
  return writes;
}

test('a new address of a prepared peer is one write to the named map, and none to the policy map', (t) => {
  const inRange = { toCIDR: ['203.0.113.0/24'], toPorts: [{ ports: [{ port: '25', protocol: 'TCP' }] }] };
  const { fake, add, portsAt } = started(
    t,
    withItems(toName('*.a.test', 80, '/'), toName('b.test', 22), inRange),
  );
  const writes = watchWrites(fake);
  for (const [name, address, ports] of [
    ['www.a.test', A, [80]],
    ['b.test', A, [22, 80]],
    ['b.test', '203.0.113.1', [22, 25]],
  ] as const) {
    add(name, [address]);
    assert.deepEqual([writes.splice(0), portsAt(address)], [['named'], ports]);
  }
  add('api.a.test', [A]);
  assert.deepEqual(writes, [], 'a further name with the same grants');
});

/** Returns rules with more unions of names than are prepared. The name `N.test` has the port 1000 + 2N. */
function manyGrants(): Rule[] {
  const egress = Array.from({ length: 40 }, (_, at) => toName(`${at}.test`, 1000 + 2 * at));
  const toCIDR = ['198.51.100.0/24'];
  return parsed({
    endpointSelector: {},
    ingress: [{ fromCIDR: toCIDR }],
    egress: [...egress, { toCIDR, toPorts: [{ ports: [{ port: '25', protocol: 'TCP' }] }] }],
  });
}

test('a union that is not prepared is compiled for its first address, before that gets its entry', (t) => {
  const { enforcement, fake, add, portsAt } = started(t, manyGrants(), { '38.test': A });
  const subjects: number[] = [];
  enforcement.onNamedPeer.add((subject) => void subjects.push(subject));
  const writes = watchWrites(fake);
  add('39.test', [A]);
  assert.deepEqual([portsAt(A), subjects], [[25, 1076, 1078], [CONTAINER]]);
  assert.deepEqual(writes.splice(0), ['policy', 'policy', 'policy', 'named']);
  for (const name of ['39.test', '38.test']) add(name, [B]);
  assert.deepEqual([portsAt(B), subjects.length, writes], [portsAt(A), 1, ['named', 'named']]);
});

test('an address keeps its peer if the policy map has no space for a union, and gets the union later', (t) => {
  const { enforcement, fake, policyMap, add, portsAt } = started(t, manyGrants(), { '38.test': A });
  fake.raw('weir_policy').maxEntries = 2 * policyMap.size;
  assert.throws(() => add('39.test', [A]), { code: 'POLICY_TOO_LARGE' });
  assert.deepEqual([portsAt(A), enforcement.named.namesOf(A)], [[25, 1076], ['38.test']]);
  fake.raw('weir_policy').maxEntries = 65_536;
  add('39.test', [A]);
  assert.deepEqual(portsAt(A), [25, 1076, 1078]);
});

test('a private address keeps the port of its first name, which all public names have too, when it gets a second name', (t) => {
  const toPorts = (port: string) => [{ ports: [{ port, protocol: 'TCP' as const }] }];
  const egress = [
    { toFQDNs: [{ matchPattern: PUBLIC_NAMES }, { matchName: 'db.test' }], toPorts: toPorts('443') },
    { toFQDNs: [{ matchName: 'ssh.test' }], toPorts: toPorts('22') },
  ];
  const { enforcement, add, portsAt } = started(t, [{ endpointSelector: {}, egress }]);
  for (const items of [egress, egress.map((item) => ({ ...item, toFQDNs: item.toFQDNs.toReversed() }))]) {
    enforcement.apply([{ endpointSelector: {}, egress: items }]);
    const address = items === egress ? '10.0.0.7' : '10.0.0.8';
    for (const name of ['db.test', 'ssh.test']) add(name, [address]);
    assert.deepEqual(portsAt(address), [22, 443]);
  }
});

/** Counts the work of enforcing names that are resolved already, and then of as many new answers. */
function workFor(t: TestContext, count: number, addressOf: (at: number) => string): Record<string, number> {
  const names = Array.from({ length: count }, (_, at) => `n${at}.test`);
  const { enforcement, fake, add, portsAt } = started(t, []);
  for (const [at, name] of names.entries()) add(name, [addressOf(at)]);
  const writes = watchWrites(fake);
  const matches = t.mock.method(NameSelectors.prototype, 'selecting');
  const resolutions = t.mock.method(RuleIndex.prototype, 'selecting');
  enforcement.apply(withItems(...names.map((name, at) => toName(name, at % 2 ? 443 : 22))));
  for (const [at, name] of names.entries()) add(name, [addressOf(count + at).replace('198.18.', '198.19.')]);
  const work = {
    matches: matches.mock.callCount(),
    named: writes.filter((name) => name === 'named').length,
    policy: writes.filter((name) => name === 'policy').length,
    resolutions: resolutions.mock.callCount(),
  };
  t.mock.restoreAll();
  assert.ok(portsAt(addressOf(count - 1)).includes(443));
  return work;
}

for (const [where, addressOf, writesFor] of [
  ['one address', () => '198.18.0.1', () => 3],
  ['3,000 addresses', (at: number) => `198.18.${at >> 8}.${at & 255}`, (count: number) => 2 * count],
] as const)
  test(`3,000 names on ${where} take ten times the work of 300, and the same policy entries`, (t) => {
    const [few, many] = [workFor(t, 300, addressOf), workFor(t, 3000, addressOf)];
    assert.deepEqual(many, { ...few, matches: 10 * few.matches!, named: writesFor(3000) });
  });

test('names on one port share a peer, although TLS is intercepted on another port', (t) => {
  const rules = withItems(toName('api.test', 443, '/'), toName('a.test', 22), toName('b.test', 22));
  const { namedAt, portsAt } = started(t, rules, { 'a.test': A, 'b.test': B });
  assert.deepEqual([namedAt(CONTAINER, A), portsAt(A)], [namedAt(CONTAINER, B), [22]]);
});

test('a peer has the same number after a restart, and after edits of other items, rules and names', (t) => {
  const answers = { 'a.test': A, 'b.test': B };
  const items = [toName('a.test', 443), toName('b.test', 22)];
  const first = started(t, withItems(...items), answers);
  const numbers = [A, B].map((address) => first.namedAt(CONTAINER, address));
  assert.equal(new Set([0, ...numbers]).size, 3);
  const writes = watchWrites(first.fake);
  const { enforcement, namedAt } = started(t, withItems(...items), answers, first.fake);
  enforcement.apply(withItems(toName('c.test', 25), toName('d.test', 443), ...items.toReversed()));
  enforcement.apply([...withItems({ toCIDR: ['203.0.113.0/24'] }), ...withItems(...items)]);
  assert.deepEqual(
    [A, B].map((address) => namedAt(CONTAINER, address)),
    numbers,
  );
  assert.equal(writes.includes('named'), false);
});

test('peers are prepared once for subjects with the same rules, and not again while these rules stay', (t) => {
  const rules = withItems(toName('a.test', 443));
  const { enforcement } = started(t, rules);
  const prepared = t.mock.method(NamedPeers, 'of');
  enforcement.addIdentity(CONTAINER + 1, ['container:app=db']);
  enforcement.apply([
    ...parsed({ endpointSelector: { matchLabels: { app: 'web' } }, egress: [{}] }),
    ...rules,
  ]);
  assert.deepEqual([prepared.mock.callCount(), enforcement.named.subjects.size], [0, 2]);
});
