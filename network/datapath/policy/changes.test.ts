/** What listeners and other parts of the agent learn about changes of rules and identities. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { meshIdentity } from '../../../base/identity/index.ts';
import type { Rule } from '../../../policy/index.ts';
import type { Enforcement } from './enforcement.ts';
import { committed, manyPorts, parsed, restoring } from './enforcement.test-support.ts';

const TOO_LARGE = { code: 'POLICY_TOO_LARGE' };
const WEB = ['container:app=web', 'weir:network=shop'];
const FROM_DB = { endpointSelector: {}, ingress: [{ fromEndpoints: [{ matchLabels: { app: 'db' } }] }] };
const DB = ['container:app=db', 'weir:network=shop'];

function withEgress(text: string): string[] {
  return [`container:weir.egress=${text}`, 'weir:network=shop'];
}

function ofKubernetes(cidr: string): Rule {
  return { endpointSelector: {}, egress: [{ toCIDR: [cidr] }], isOfKubernetes: true };
}

/** Returns a function that runs a change and returns its events. */
function watch(enforcement: Enforcement): (change: () => void) => string {
  const events: string[] = [];
  enforcement.onDeclared.add(() => void events.push('declared'));
  enforcement.onApplied.add(() => void events.push('applied'));
  enforcement.onIdentity.add(() => void events.push('identity'));
  return (change) => (change(), events.splice(0).join(' '));
}

test('no change writes to the maps while the agent restores its state', (t) => {
  const { enforcement, fake, hasPeer, answer } = restoring(t);
  const eventsOf = watch(enforcement);
  enforcement.addIdentity(300, withEgress('a.test'));
  enforcement.addPeer(700, DB);
  enforcement.apply(parsed(FROM_DB));
  answer(300, 'a.test', ['198.51.100.1']);
  assert.equal(
    eventsOf(() => (enforcement.setKubernetes([ofKubernetes('192.0.2.0/24')]), enforcement.refresh())),
    'identity identity applied',
  );
  assert.deepEqual(
    ['policy', 'ipcache', 'named'].map((name) => fake.raw(`weir_${name}`).size),
    [0, 0, 0],
  );
  enforcement.commit();
  assert.deepEqual([hasPeer(300, 700), enforcement.rules.length, enforcement.ranges.length], [true, 3, 1]);
});

test('listeners learn of each change of the rules or their numbers, and of no other', (t) => {
  const { enforcement } = committed(t);
  const eventsOf = watch(enforcement);
  const steps: [() => void, string][] = [
    [() => enforcement.apply(parsed(FROM_DB)), 'applied'],
    [() => enforcement.setKubernetes([ofKubernetes('192.0.2.0/24')]), 'declared applied'],
    [() => enforcement.refresh(), 'declared'],
    [() => enforcement.addIdentity(300, WEB), 'identity'],
    [() => enforcement.addIdentity(300, WEB), ''],
    [() => enforcement.addIdentity(301, withEgress('none')), 'identity declared'],
    [() => enforcement.addIdentity(302, [...withEgress('none'), 'container:app=db']), 'identity'],
    [() => enforcement.redeclare(), ''],
    [() => enforcement.addPeer(700, DB), 'identity'],
    [() => enforcement.addPeer(700, DB), ''],
    [() => enforcement.addPeer(meshIdentity(1, 300), [...DB, 'weir:cluster=us']), ''],
    [() => enforcement.removeIdentity(301), ''],
  ];
  for (const [change, expected] of steps) assert.equal(eventsOf(change), expected, String(change));
});

test('a changed declaration replaces its rule, and the imported ones and those of Kubernetes stay once', (t) => {
  const declare = (cidr: string): Rule[] => [
    { labels: ['weir:from=test'], endpointSelector: {}, egress: [{ toCIDR: [cidr] }] },
  ];
  let declared = declare('10.1.0.0/16');
  const { enforcement } = committed(t, { declaredRules: () => declared });
  const [imported, kubernetes] = [parsed(FROM_DB), [ofKubernetes('192.0.2.0/24')]];
  enforcement.apply(imported);
  enforcement.setKubernetes(kubernetes);
  enforcement.addIdentity(300, WEB);
  declared = declare('10.2.0.0/16');
  assert.equal(
    watch(enforcement)(() => enforcement.redeclare()),
    'applied declared',
  );
  assert.deepEqual(enforcement.rules, [...imported, ...kubernetes, ...declared]);
});

test('a removed rule of Kubernetes no longer allows its range, and the imported rules stay', (t) => {
  const { enforcement, hasPeer } = committed(t);
  enforcement.addIdentity(300, WEB);
  enforcement.addPeer(700, DB);
  enforcement.apply(parsed(FROM_DB));
  enforcement.setKubernetes([ofKubernetes('192.0.2.0/24')]);
  const { id } = enforcement.ranges[0]!;
  assert.equal(hasPeer(300, id), true);
  enforcement.setKubernetes([]);
  assert.deepEqual([hasPeer(300, id), hasPeer(300, 700)], [false, true]);
});

test('rules of Kubernetes that are replaced during the restore leave no gap in the numbers', (t) => {
  const { enforcement } = restoring(t);
  const last = [ofKubernetes('198.51.100.0/24')];
  enforcement.setKubernetes([ofKubernetes('192.0.2.0/24')]);
  enforcement.setKubernetes(last);
  assert.deepEqual(enforcement.rules, last);
});

/** Starts and ends containers that each declare their own address. */
function churn(enforcement: Enforcement, first: number, last: number): void {
  for (let at = first; at <= last; at++) {
    enforcement.addIdentity(400, withEgress(`192.0.2.${at}`));
    enforcement.removeIdentity(400);
  }
}

test('the rules of ended containers keep their numbers and ranges until there are a hundred', (t) => {
  const { enforcement, hasPeer } = committed(t);
  enforcement.apply(parsed(FROM_DB));
  enforcement.addIdentity(300, withEgress('10.1.0.0/16'));
  churn(enforcement, 1, 99);
  assert.deepEqual([enforcement.rules.length, enforcement.ranges.length], [101, 100]);
  assert.equal(
    watch(enforcement)(() => churn(enforcement, 100, 100)),
    'identity declared declared',
  );
  assert.deepEqual([enforcement.rules.length, enforcement.ranges.length], [2, 1]);
  assert.equal(hasPeer(300, enforcement.ranges[0]!.id), true);
});

test('a container is removed although the policy has no space to be rewritten, but other errors are reported', (t) => {
  const { enforcement, fake } = committed(t);
  const map = fake.raw('weir_policy');
  enforcement.addIdentity(300, WEB);
  churn(enforcement, 1, 99);
  for (const at of [100, 101]) enforcement.addIdentity(400 + at, withEgress(`192.0.2.${at}`));
  map.maxEntries = 2;
  enforcement.removeIdentity(500);
  assert.equal(enforcement.rules.length, 101);
  map.maxEntries = 65_536;
  map.onWrite = (what) => assert.notEqual(what, 'set', 'cannot write');
  assert.throws(() => enforcement.removeIdentity(501), /cannot write/);
});

test('a container gets its rules although an ended one has declared the same', (t) => {
  const { enforcement, hasPeer } = committed(t);
  churn(enforcement, 1, 1);
  enforcement.addIdentity(400, withEgress('192.0.2.1'));
  assert.equal(hasPeer(400, enforcement.ranges[0]!.id), true);
});

test('an identity is restricted while rules limit its egress, and has no state after its removal', (t) => {
  const { enforcement } = committed(t);
  const state = (): boolean[] => [enforcement.restricted().includes(300), enforcement.enforced(300).egress];
  const rules = parsed({ endpointSelector: {}, egress: [{}] });
  enforcement.addIdentity(300, WEB);
  assert.deepEqual(state(), [false, false]);
  enforcement.apply(rules);
  assert.deepEqual(state(), [true, true]);
  enforcement.apply([]);
  assert.deepEqual(state(), [false, false]);
  enforcement.apply(rules);
  enforcement.removeIdentity(300);
  assert.deepEqual(state(), [false, false]);
});

test('the agent handles the DNS queries of an identity with names, and others may send theirs only if rules allow it', (t) => {
  const { enforcement } = committed(t);
  const states = [WEB, withEgress('a.test'), withEgress('none')].map((labels, at) => {
    enforcement.addIdentity(300 + at, labels);
    return [enforcement.hasNames(300 + at), enforcement.allowsDns(300 + at)];
  });
  assert.deepEqual(states, [
    [false, true],
    [true, false],
    [false, false],
  ]);
});

test('an identity stays a peer when it is removed from a side that does not have it', (t) => {
  const { enforcement, hasPeer } = committed(t);
  enforcement.apply(parsed(FROM_DB));
  enforcement.addIdentity(300, WEB);
  enforcement.addIdentity(301, DB);
  enforcement.addPeer(700, [...DB, 'container:host=b']);
  enforcement.removePeer(301);
  enforcement.removeIdentity(700);
  assert.deepEqual([hasPeer(300, 301), hasPeer(300, 700)], [true, true]);
  enforcement.removePeer(700);
  assert.deepEqual(
    [301, 700].map((id) => enforcement.identities.all.get(id) !== undefined),
    [true, false],
  );
});

test('a peer without space leaves nothing behind, and is added when there is space', (t) => {
  const { enforcement, fake, policyMap, hasPeer } = committed(t);
  enforcement.apply(parsed(FROM_DB));
  enforcement.addIdentity(300, WEB);
  fake.raw('weir_policy').maxEntries = 2 * policyMap.size;
  assert.throws(() => enforcement.addPeer(700, DB), TOO_LARGE);
  fake.raw('weir_policy').maxEntries = 1000;
  enforcement.addPeer(700, DB);
  assert.equal(hasPeer(300, 700), true);
});

test('listeners are asked for space only if the policy map is too small, and a refusal ends the commit', (t) => {
  const { enforcement, fake } = restoring(t);
  const asked: unknown[] = [];
  enforcement.onFull.add((added) => (asked.push(added), false));
  enforcement.addIdentity(300, WEB);
  fake.raw('weir_policy').maxEntries = 2;
  assert.throws(() => enforcement.commit(), TOO_LARGE);
  fake.raw('weir_policy').maxEntries = 1000;
  fake.raw('weir_policy').onWrite = () => assert.fail('cannot write');
  assert.throws(() => enforcement.commit(), /cannot write/);
  assert.deepEqual(asked, [undefined]);
});

test('a check refuses rules that fit into neither map, and changes nothing', (t) => {
  const { enforcement, fake, policyMap } = committed(t);
  enforcement.addIdentity(300, WEB);
  fake.raw('weir_policy').maxEntries = 100;
  fake.raw('weir_request').maxEntries = 10;
  const check = (toPorts: object[]): void =>
    enforcement.check(parsed({ endpointSelector: {}, egress: [{ toCIDR: ['192.0.2.0/24'], toPorts }] }));
  check(manyPorts(20));
  assert.throws(() => check(manyPorts(60)), { message: /the policy map has space for 50/ });
  assert.throws(() => check(manyPorts(20, { http: [{ path: '/' }] })), {
    message: /request map has space for 5/,
  });
  assert.deepEqual([policyMap.generation, enforcement.ranges], [1, []]);
});

test('the entries of a range and of a name are deleted when no rule needs them', (t) => {
  const { enforcement, ipcache, hasPeer, answer, namedAt } = committed(t);
  enforcement.addIdentity(300, WEB);
  const egress = [{ toFQDNs: [{ matchName: 'a.test' }] }, { toCIDR: ['192.0.2.0/24'] }];
  enforcement.apply(parsed({ endpointSelector: {}, egress }));
  answer(300, 'a.test', ['198.51.100.1']);
  const [named, { id }] = [namedAt(300, '198.51.100.1'), enforcement.ranges[0]!];
  assert.deepEqual([hasPeer(300, id), hasPeer(300, named)], [true, true]);
  enforcement.apply(parsed({ endpointSelector: {}, egress: [{ toCIDR: ['192.0.0.0/16'] }] }));
  assert.deepEqual([hasPeer(300, id), hasPeer(300, named), ipcache.rangeOf(id)], [false, false, undefined]);
  assert.deepEqual(enforcement.labelsOfNamed(named), []);
});

test('the labels of a named peer are the selectors of the names at an address', (t) => {
  const { enforcement, answer, namedAt } = committed(t);
  enforcement.addIdentity(300, withEgress('a.test, *.b.test'));
  answer(300, 'a.test', ['198.51.100.1']);
  answer(300, 'www.b.test', ['198.51.100.2']);
  assert.deepEqual(
    ['198.51.100.1', '198.51.100.2'].map((at) => enforcement.labelsOfNamed(namedAt(300, at), at)),
    [['fqdn:a.test'], ['fqdn:*.b.test']],
  );
});

test('an address of a name keeps the rules of the smallest range around it', (t) => {
  const { enforcement, entriesOf, answer, namedAt } = committed(t);
  enforcement.addIdentity(300, WEB);
  const toPorts = (port: string): object[] => [{ ports: [{ port, protocol: 'TCP' }] }];
  const egress = [
    { toFQDNs: [{ matchName: 'a.test' }], toPorts: toPorts('443') },
    { toCIDR: ['198.51.100.0/25'], toPorts: toPorts('22') },
  ];
  enforcement.apply(parsed({ endpointSelector: {}, egress }));
  const addresses = ['198.51.100.1', '198.51.100.200'];
  answer(300, 'a.test', addresses);
  const portsOf = (id: number): number[] =>
    entriesOf(300).flatMap(({ peer, port }) => (peer === id ? port : []));
  assert.deepEqual(
    addresses.map((address) => portsOf(namedAt(300, address)).toSorted((a, b) => a - b)),
    [[22, 443], [443]],
  );
});

test('the rule for all public names opens no private address, and a rule with the name does', (t) => {
  const { enforcement, fake, answer } = committed(t);
  enforcement.addIdentity(300, withEgress('*:443, db.test:5432'));
  answer(300, 'a.test', ['93.184.216.34', '192.168.1.1']);
  answer(300, 'db.test', ['192.168.1.2']);
  assert.deepEqual(
    Array.from(fake.maps.named.entries(), ([{ address }]) => address),
    ['93.184.216.34', '192.168.1.2'],
  );
});

test('a name that is exempt from inspection has only its public addresses under the rule for all public names', (t) => {
  for (const list of ['*:443', '*', '*:5432', '*:443, other.test:443']) {
    const { enforcement, hasPeer, answer, namedAt } = committed(t);
    const labels = [...withEgress(list), 'weir:inspect=all except a.test'];
    enforcement.addIdentity(300, labels);
    enforcement.addIdentity(301, [...withEgress('a.test:443'), 'weir:inspect=all except a.test']);
    for (const subject of [300, 301]) answer(subject, 'a.test', ['93.184.216.34', '192.168.1.1']);
    const reaches = (subject: number, address: string): boolean =>
      namedAt(subject, address) !== 0 && hasPeer(subject, namedAt(subject, address));
    assert.deepEqual(
      [reaches(300, '93.184.216.34'), reaches(300, '192.168.1.1'), reaches(301, '192.168.1.1')],
      [true, false, true],
      list,
    );
  }
});

test('an address gets the entries of its remaining name, which no address has had alone', (t) => {
  const { enforcement, entriesOf, answer, forget, namedAt } = committed(t);
  enforcement.addIdentity(300, withEgress('a.test:22/tcp, b.test:25/tcp'));
  for (const name of ['a.test', 'b.test']) answer(300, name, ['198.51.100.1']);
  forget(300, 'a.test', '198.51.100.1');
  const id = namedAt(300, '198.51.100.1');
  assert.deepEqual(
    entriesOf(300).flatMap(({ peer, port }) => (peer === id ? port : [])),
    [25],
  );
});

test('an answer that has no space leaves the names that its addresses already had', (t) => {
  const { enforcement, fake, answer } = committed(t);
  const addresses = ['198.51.100.1', '198.51.100.2'];
  enforcement.addIdentity(300, withEgress('a.test'));
  answer(300, 'a.test', ['198.51.100.1']);
  fake.raw('weir_named').maxEntries = 1;
  assert.throws(() => answer(300, 'a.test', addresses), /map is full/);
  assert.deepEqual(
    addresses.map((address) => enforcement.named.namesOf(address)),
    [['a.test'], []],
  );
});

test('the peers of this cluster may use more than half of the policy map', (t) => {
  const { enforcement, fake, hasPeer } = committed(t);
  fake.raw('weir_policy').maxEntries = 200;
  enforcement.apply(parsed({ ...FROM_DB, ingress: [{ ...FROM_DB.ingress[0], toPorts: manyPorts(60) }] }));
  enforcement.addIdentity(300, WEB);
  enforcement.addPeer(700, DB);
  assert.equal(hasPeer(300, 700), true);
});

test('a change that leaves the address ranges as they are does not update the ipcache for them', (t) => {
  const { enforcement, ipcache } = committed(t);
  const rules = (): Rule[] => parsed({ endpointSelector: {}, egress: [{ toCIDR: ['192.0.2.0/24'] }] });
  enforcement.apply(rules());
  const update = t.mock.method(ipcache, 'update');
  enforcement.apply(rules());
  assert.equal(update.mock.callCount(), 0);
});

test("a range that a new container declares gets the entries of another container's wider range", (t) => {
  const { enforcement, hasPeer } = committed(t);
  enforcement.addIdentity(300, withEgress('10.0.0.0/8'));
  enforcement.addIdentity(301, withEgress('10.1.0.0/16'));
  assert.deepEqual(
    enforcement.ranges.map(({ id }) => hasPeer(300, id)),
    [true, true],
  );
});

test('the entries of a name are deleted with the rule that has it', (t) => {
  const { enforcement, fake, hasPeer, answer, namedAt } = committed(t);
  enforcement.addIdentity(300, WEB);
  enforcement.apply(parsed({ endpointSelector: {}, egress: [{ toFQDNs: [{ matchName: 'a.test' }] }] }));
  answer(300, 'a.test', ['198.51.100.1']);
  const id = namedAt(300, '198.51.100.1');
  assert.equal(hasPeer(300, id), true);
  enforcement.apply(parsed(FROM_DB));
  assert.deepEqual([hasPeer(300, id), fake.raw('weir_named').size], [false, 0]);
});
