/** The addresses of DNS names through changes of rules, restarts, upgrades and writes of the resolver. */
import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { EMPTY_CONFIG } from '../../../bpf/index.ts';
import { type FakeMaps, fakeMaps } from '../fake-maps.test-support.ts';
import { writeFormerName } from './enforcement.test-support.ts';
import { CONTAINER, namedRig, started, toName, withItems } from './named-addresses.test-support.ts';

const [A, B, C] = ['198.51.100.1', '198.51.100.2', '198.51.100.3'];
const ANSWERS = { 'a.test': A, 'b.test': B, 'c.test': C };
/** From `BEFORE` to `AFTER`, the first address changes its peer, the second loses it, and the third gets one. */
const BEFORE = withItems(toName('a.test', 443), toName('b.test', 22));
const AFTER = withItems(toName('a.test', 25), toName('c.test', 22));
const [PORTS_BEFORE, PORTS_AFTER] = ['[[443],[22],[]]', '[[25],[],[22]]'];

const keyOf = (address: string, container = CONTAINER) => ({ address, container, subject: CONTAINER });

function writeAsResolver({ maps }: FakeMaps, address: string, identity: number, container?: number): void {
  maps.named.set(keyOf(address, container), { identity, former: 0, since: 0 });
}

/** Returns the different states that packets see while any map is written. */
function watchPorts({ fake, portsAt }: ReturnType<typeof namedRig>): string[] {
  const states: string[] = [];
  for (const name of ['named', 'policy', 'config'])
    fake.raw(`weir_${name}`).onStep = () => {
      const state = JSON.stringify([A, B, C].map(portsAt));
      if (state !== states.at(-1)) states.push(state);
    };
  return states;
}

test('all addresses get their new peers in the same step as the new generation', (t) => {
  const rig = started(t, BEFORE, ANSWERS);
  const states = watchPorts(rig);
  rig.enforcement.apply(AFTER);
  assert.deepEqual([states, rig.fake.raw('weir_named').size], [[PORTS_BEFORE, PORTS_AFTER], 2]);
});

for (const [failure, limit] of [
  ['the policy map', { map: 'weir_policy', entries: 2 }],
  ['the named map', { map: 'weir_named', entries: 2 }],
] as const)
  test(`a change for which ${failure} is too small leaves all addresses as they were, also in the next generation`, (t) => {
    const rig = started(t, BEFORE, ANSWERS);
    const states = watchPorts(rig);
    rig.fake.raw(limit.map).maxEntries = limit.entries;
    assert.throws(() => rig.enforcement.apply(AFTER), /space|full/);
    rig.fake.raw(limit.map).maxEntries = 65_536;
    rig.enforcement.refresh();
    assert.deepEqual([states, rig.enforcement.named.differences().size], [[PORTS_BEFORE], 0]);
    rig.enforcement.apply(AFTER);
    assert.deepEqual(states, [PORTS_BEFORE, PORTS_AFTER]);
  });

test('a change that the previous process has not put into force has no effect in the next generation', (t) => {
  const first = started(t, BEFORE, ANSWERS);
  const [{ named }, { subjects }] = [first.enforcement, started(t, AFTER).enforcement.named];
  named.apply(named.plan(subjects, first.policyMap.generation + 1), () => {
    const states = watchPorts(first);
    started(t, BEFORE, ANSWERS, first.fake);
    assert.deepEqual(states, [PORTS_BEFORE]);
  });
});

test('a restart deletes the entries of ended containers, but not those that the resolver writes meanwhile', (t) => {
  const { fake, namedAt } = started(t, BEFORE, { 'a.test': A });
  const id = namedAt(CONTAINER, A);
  writeAsResolver(fake, A, id, 7);
  const { enforcement, add } = namedRig(t, undefined, fake);
  enforcement.apply(BEFORE);
  enforcement.addIdentity(CONTAINER, []);
  add('a.test', [A]);
  writeAsResolver(fake, B, id);
  enforcement.commit();
  assert.deepEqual([namedAt(CONTAINER, A, 7), namedAt(CONTAINER, A), namedAt(CONTAINER, B)], [0, id, id]);
});

test('the entries of the previous process are neither differences nor undone before the first policy', (t) => {
  const { fake } = started(t, BEFORE, ANSWERS);
  const { named } = namedRig(t, undefined, fake).enforcement;
  named.confirm('c300', keyOf(A), 1);
  assert.deepEqual([named.differences().size, fake.raw('weir_named').size], [0, 2]);
});

test('an entry of the resolver stays if the names give it too, and is corrected or deleted otherwise', (t) => {
  const { enforcement, fake, add, namedAt, portsAt } = started(t, BEFORE, { 'a.test': A });
  const [https, other] = [namedAt(CONTAINER, A), '198.51.100.4'];
  for (const address of [B, C, other]) writeAsResolver(fake, address, https);
  const writes: string[] = [];
  fake.raw('weir_named').onWrite = (what) => void writes.push(what);
  for (const [name, address, ports, expected] of [
    ['a.test', other, [443], []],
    ['b.test', B, [22], ['set']],
    ['c.test', C, [], ['delete']],
  ] as const) {
    add(name, [address]);
    enforcement.named.confirm('c300', keyOf(address), https);
    assert.deepEqual([portsAt(address), [...new Set(writes.splice(0))]], [ports, expected], name);
  }
});

test('reading an answer does not take back what the resolver has written for a later one', (t) => {
  const { enforcement, fake, add, namedAt, portsAt } = started(t, BEFORE, { 'a.test': A, 'b.test': A });
  writeAsResolver(fake, B, namedAt(CONTAINER, A));
  add('a.test', [C]);
  add('a.test', [B]);
  enforcement.named.confirm('c300', keyOf(B), namedAt(CONTAINER, C));
  assert.deepEqual(portsAt(B), [22, 443]);
});

test('missing, changed and extra entries are differences, which a repair removes', (t) => {
  const { enforcement, fake, namedAt, portsAt } = started(t, BEFORE, ANSWERS);
  const { named } = enforcement;
  assert.equal(named.differences().size, 0);
  for (const address of [B, C]) writeAsResolver(fake, address, namedAt(CONTAINER, A));
  fake.maps.named.delete(keyOf(A));
  const keys = [...named.differences().values()];
  assert.deepEqual(
    keys,
    [A, B, C].map((address) => keyOf(address)),
  );
  named.repair(keys);
  assert.deepEqual([JSON.stringify([A, B, C].map(portsAt)), named.differences().size], [PORTS_BEFORE, 0]);
});

const withPaths = (...names: string[]) =>
  withItems(...names.map((name) => toName(`${name}.test`, 80, `/${name}`)));

test('addresses keep their sets when an earlier item with L7 rules on the same port is removed or added', (t) => {
  const { enforcement, setAt } = started(t, withPaths('a', 'b', 'c'), ANSWERS);
  const sets = [B, C].map(setAt);
  assert.equal(new Set([0, ...sets]).size, 3);
  enforcement.apply(withPaths('b', 'c'));
  assert.deepEqual([B, C].map(setAt), sets);
  enforcement.apply(withPaths('d', 'b', 'c'));
  assert.deepEqual([B, C].map(setAt), sets);
});

test('an address keeps its set when a rule gives it another peer, and when its L7 rules change with that', (t) => {
  const { enforcement, setAt, namedAt } = started(t, withPaths('a'), ANSWERS);
  const [set, id] = [setAt(A), namedAt(CONTAINER, A)];
  enforcement.apply(withItems(toName('a.test', 80, '/new'), toName('a.test', 22)));
  assert.deepEqual([setAt(A), namedAt(CONTAINER, A) === id], [set, false]);
});

test('of two equal sets, an address keeps its own when a further name resolves to it', (t) => {
  const others = Array.from({ length: 40 }, (_, at) => toName(`${at}.test`, 1000 + 2 * at));
  const rules = (...paths: string[]) =>
    withItems(...others, toName('a.test', 80, paths[0]), toName('b.test', 80, paths[1]));
  const { enforcement, add, setAt } = started(t, rules('/a', '/b'), ANSWERS);
  enforcement.apply(rules('/c', '/c'));
  const before = [A, B].map(setAt);
  assert.notEqual(before[0], before[1]);
  add('39.test', [A, B]);
  assert.deepEqual([A, B].map(setAt), before);
});

/** Starts on the maps of weir 0.5.0, in which `A` and `B` have the sets 7 and 9 on port 80. */
function upgraded(t: TestContext, ...names: string[]) {
  const fake = fakeMaps();
  fake.maps.config.set(0, { ...EMPTY_CONFIG, generation: 4 });
  const key = { prefixLength: 128, generation: 4, subject: CONTAINER, direction: 2, protocol: 6, port: 80 };
  fake.maps.request.set({ ...key, peer: 0 }, { far: 0, near: 0, group: 0 });
  for (const [address, peer, set] of [
    [A, 0x100_0001, 7],
    [B, 0x100_0002, 9],
  ] as const) {
    writeFormerName(fake.maps, address, peer);
    fake.maps.request.set({ ...key, peer }, { far: set, near: set, group: 0 });
  }
  const rig = namedRig(t, undefined, fake);
  rig.enforcement.apply([...withPaths(...names), ...withItems({ toCIDR: ['203.0.113.0/24'] })]);
  rig.enforcement.addIdentity(CONTAINER, []);
  return rig;
}

test("an upgrade moves the previous release's addresses out of the ipcache, and their connections keep their sets", (t) => {
  const { enforcement, fake, ipcache, add, portsAt, setAt } = upgraded(t, 'a', 'b');
  // The previous release has had no entry for the last address.
  add('a.test', [A, C]);
  add('b.test', [B]);
  const namedInIpcache = () =>
    [...fake.maps.ipcache.entries()].filter(([{ address }]) => address === A || address === B);
  fake.raw('weir_config').onStep = () =>
    assert.equal(namedInIpcache().length, 2, 'until the new policy is in force');
  enforcement.commit();
  assert.deepEqual(
    [[A, B].map(setAt), [A, B].map(portsAt)],
    [
      [7, 9],
      [[80], [80]],
    ],
  );
  assert.deepEqual([namedInIpcache(), ipcache.named.size, enforcement.requests.released.size], [[], 0, 0]);
  assert.ok(enforcement.ranges[0]!.id > 0x100_0002, 'no range gets the number of a former name');
});

test("an upgrade that fails leaves the previous release's addresses in force", (t) => {
  const { enforcement, fake, ipcache, add } = upgraded(t, 'a');
  add('a.test', [A]);
  fake.raw('weir_policy').maxEntries = 2;
  assert.throws(() => enforcement.commit(), { code: 'POLICY_TOO_LARGE' });
  assert.deepEqual([[...ipcache.named], fake.raw('weir_named').size], [[A, B], 0]);
});
