/** The numbers and entries of sets of rules on requests, as peers come and go and through restarts. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  type Direction,
  PEER_FRONTEND,
  PEER_ANY,
  type RequestEntry,
  type RequestFilter,
} from '../../../policy/index.ts';
import { fakeMaps } from '../fake-maps.test-support.ts';
import { listSetPairs, RequestMap, SetNumbers } from './request-map.ts';
import { insert, type RequestTable } from './request-table.ts';

const [WEB, DB, PEER, OTHER] = [300, 301, 302, 303];
/** The datapath looks for the entry of a peer only on ports that have one for any peer. */
const PORT = { direction: 'egress', port: 80, portBits: 16 } as const;

function entry(peer: number, path: string): RequestEntry {
  const far: RequestFilter = { kind: 'http', layers: [[{ rule: 1, match: { path } }]] };
  return { ...PORT, peer, far };
}

function setUp(fake = fakeMaps()) {
  const requests = new RequestMap(fake.maps);
  /** Replaces the generation `current`. */
  const replace = (current: number, bySubject: Record<number, RequestEntry[]>): void => {
    const subjects = new Map<number, { entries: []; requests: RequestEntry[] }>();
    for (const [id, own] of Object.entries(bySubject))
      subjects.set(Number(id), { entries: [], requests: [...own, { ...PORT, peer: PEER_ANY }] });
    requests.replace(current, { subjects, hasPeer: () => true }, () => {});
  };
  const written = (): string[] =>
    [...fake.maps.request.entries()].flatMap(([{ subject, peer }, { far }]) =>
      far === 0 ? [] : `${subject} ${peer} ${far}`,
    );
  return { fake, requests, replace, written };
}

test('a removed subject takes its entries and its own sets with it, and those of others stay', () => {
  const { requests, replace, written } = setUp();
  replace(0, { [WEB]: [entry(PEER, '/1'), entry(OTHER, '/2')], [DB]: [entry(PEER, '/2')] });
  assert.deepEqual([requests.setsOf(WEB), requests.setsOf(DB)], [[1, 2], [2]]);
  requests.remove(1, [WEB]);
  assert.deepEqual([written(), [...requests.sets.keys()], requests.size], [[`${DB} ${PEER} 2`], [2], 2]);
});

test('an addition leaves the entries of known peers, and adds nothing if it has no space or fails', () => {
  const { fake, requests, replace, written } = setUp();
  replace(0, { [WEB]: [entry(PEER, '/1')] });
  const add = (peer: number, allow = (): void => {}): void =>
    requests.add(1, { subject: WEB, requests: [entry(peer, '/2')] }, allow);
  add(PEER);
  assert.throws(() => add(OTHER, () => assert.fail('policy map')), /policy map/);
  fake.raw('weir_request').maxEntries = 4;
  assert.throws(() => add(OTHER), { code: 'POLICY_TOO_LARGE' });
  assert.deepEqual([written(), requests.size], [[`${WEB} ${PEER} 1`], 2]);
});

test('an address does not keep the set of its former peer if its rules differ', () => {
  const { requests, replace } = setUp();
  replace(0, { [WEB]: [entry(PEER, '/1')] });
  const formerPeers = new Map([[WEB, new Map([[OTHER, new Set([PEER])]])]]);
  requests.add(1, { subject: WEB, requests: [entry(OTHER, '/2')], formerPeers }, () => {});
  assert.deepEqual(requests.setsOf(WEB), [1, 2]);
});

test('listeners learn of a forgotten set, but not before the first policy of the process', () => {
  const first = setUp();
  first.replace(0, { [WEB]: [entry(PEER, '/1'), entry(OTHER, '/2')] });
  first.replace(1, { [WEB]: [] });
  for (const [{ requests }, set, expected] of [
    [first, 1, [[2]]],
    [setUp(first.fake), 2, []],
  ] as const) {
    const seen: number[][] = [];
    requests.onChanged.add(() => void seen.push([...requests.released]));
    requests.forget(set);
    assert.deepEqual(seen, expected);
  }
});

test('a copy for a frontend has a key of its own, and keeps its set after a restart', () => {
  const entries = [
    entry(PEER, '/1'),
    { ...entry(PEER, '/2'), forGroup: 2 },
    { ...PORT, peer: PEER_ANY, forGroup: 2 },
  ];
  const first = setUp();
  first.replace(0, { [WEB]: entries });
  assert.deepEqual(first.written().toSorted(), [`${WEB} ${PEER} 1`, `${WEB} ${PEER} 2`]);
  const { requests, replace } = setUp(first.fake);
  replace(1, { [WEB]: entries });
  assert.deepEqual(requests.setsOf(WEB), [1, 2]);
});

test('the entry of a frontend has its group, which is added to the protocol of the copies', () => {
  const { fake, replace } = setUp();
  replace(0, {
    [WEB]: [
      { ...entry(PEER_FRONTEND, '/1'), group: 2 },
      { ...entry(PEER, '/2'), forGroup: 2 },
    ],
  });
  assert.deepEqual(
    [...fake.maps.request.entries()]
      .filter(([{ peer }]) => peer !== PEER_ANY)
      .map(([{ protocol }, { group }]) => [protocol, group]),
    [
      [6, 2],
      [8, 0],
    ],
  );
});

test('after a restart, only the sets in force keep their numbers, and new ones follow the highest', () => {
  const first = setUp();
  first.replace(0, { [WEB]: [entry(PEER, '/1')] });
  first.replace(1, { [DB]: [entry(PEER, '/2')] });
  // as after a process that has ended between releasing a set and activating the policy without it
  first.fake.maps.released.set(2, 0);
  const { requests, replace } = setUp(first.fake);
  replace(2, { [WEB]: [entry(PEER, '/3')], [DB]: [entry(PEER, '/2')] });
  assert.deepEqual([requests.setsOf(WEB), requests.setsOf(DB), [...requests.released]], [[3], [2], []]);
});

test('numbers start again after the last one, skip those in use, and can run out', () => {
  const numbers = new SetNumbers();
  numbers.skip([65_533]);
  const next = (): number => numbers.next((set) => set === 1);
  assert.deepEqual([next(), next()], [65_534, 2]);
  assert.throws(() => numbers.next(() => true), { code: 'POLICY_TOO_LARGE' });
});

test('the sets that a client and a server have for each other are paired on their one common port', () => {
  const table: RequestTable = new Map();
  const add = (
    subject: number,
    direction: Direction,
    peer: number,
    [port = 0, far = 0, near = 0]: number[],
  ): void => insert(table, subject, { direction, peer, port, portBits: 16, far, near });
  for (const port of [80, 81]) add(WEB, 'egress', PEER_ANY, [port]);
  for (const port of [80, 82]) add(DB, 'ingress', PEER_ANY, [port]);
  add(WEB, 'egress', DB, [80, 1, 1]);
  add(DB, 'ingress', WEB, [80, 2, 3]);
  const pairs = (isNear: boolean): string[] =>
    listSetPairs(table, () => isNear).map(({ egress, ingress }) => `${egress}+${ingress}`);
  assert.deepEqual(pairs(false), ['0+2', '0+3', '1+0', '1+2']);
  assert.deepEqual(pairs(true), ['0+2', '0+3', '1+0', '1+2', '1+3']);
  // Behind a frontend with another number, the client's set may meet the server's on any port.
  add(WEB, 'egress', PEER_FRONTEND, [443, 4, 4]);
  add(DB, 'egress', PEER_ANY, [83, 5, 5]);
  assert.deepEqual(
    pairs(false).filter((pair) => pair.startsWith('4')),
    ['4+0', '4+2', '4+3'],
  );
  for (const [peer, set] of [
    [PEER_ANY, 0],
    [DB, 6],
  ] as const)
    insert(table, WEB, {
      direction: 'egress',
      peer,
      port: 80,
      portBits: 16,
      forGroup: 2,
      far: set,
      near: set,
    });
  assert.deepEqual(
    pairs(false).filter((pair) => /^[16]/.test(pair)),
    ['1+0', '1+2', '6+0', '6+2'],
  );
});

test('listeners are not called for a set that was not released, nor twice for one change', () => {
  const { requests, replace } = setUp();
  replace(0, { [WEB]: [entry(PEER, '/1')] });
  let calls = 0;
  requests.onChanged.add(() => void calls++);
  for (const _ of [1, 2]) requests.announce(() => true);
  requests.forget(1);
  assert.equal(calls, 1);
});
