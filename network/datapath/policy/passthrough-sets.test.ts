/** What the datapath learns about sets that only read a handshake, while a service is enforced and learns again. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { RESERVED } from '../../../base/identity/index.ts';
import { Passthrough } from '../../../bpf/index.ts';
import { PEER_ANY, type PolicyEntry, type RequestEntry, type TlsFilter } from '../../../policy/index.ts';
import { fakeMaps } from '../fake-maps.test-support.ts';
import { passthroughOf } from './passthrough-sets.ts';
import { RequestMap } from './request-map.ts';

const { PASSTHROUGH_NAMES: NAMES, PASSTHROUGH_DENIALS: DENIALS } = Passthrough;
const [WEB, ADDRESS] = [300, 0x100_0001];
const PORT = { direction: 'egress', port: 443, portBits: 16 } as const;
const CLAUSE = { rule: 1, match: 'api.example' };
const CHECK: TlsFilter = { kind: 'tls', layers: [[CLAUSE]] };
const denying = (name: string): TlsFilter => ({
  kind: 'tls',
  layers: [],
  denied: [{ rule: 2, match: { text: name, name } }],
});

/** Returns the maps with set 1 for the address of a name, and a function that takes the address's identity away. */
function enforced(filter = CHECK) {
  const { maps } = fakeMaps();
  const requests = new RequestMap(maps);
  let generation = 0;
  const replace = (peer: number, own: RequestEntry[], activate = (): void => {}): void => {
    const entries: PolicyEntry[] = [{ ...PORT, peer, protocol: 6, verdict: 'allow', rule: 0 }];
    const subjects = new Map([[WEB, { entries, requests: own }]]);
    requests.replace(
      generation,
      { subjects, hasPeer: (each) => each !== ADDRESS || peer === ADDRESS },
      activate,
    );
    generation++;
  };
  replace(ADDRESS, [
    { ...PORT, peer: ADDRESS, far: filter },
    { ...PORT, peer: PEER_ANY },
  ]);
  return {
    requests,
    state: () => ({ released: [...maps.released.entries()], passthrough: [...maps.passthrough.entries()] }),
    /** Allows `peer` instead, with a filter for all peers. */
    lift: (peer: number, far?: TlsFilter, activate?: () => void) =>
      replace(peer, far ? [{ ...PORT, peer: PEER_ANY, far }] : [], activate),
  };
}

test('only a filter that neither intercepts nor refuses other protocols counts as passthrough', () => {
  assert.deepEqual([CHECK, denying('a.example')].map(passthroughOf), [NAMES, DENIALS]);
  const inside = { http: [{}], isResolved: true, hasOrigin: true };
  for (const change of [
    { layers: [] },
    { layers: [[CLAUSE], []] },
    { layers: [[CLAUSE, { ...CLAUSE, isTlsOnly: true as const }]] },
    { layers: [[CLAUSE, { ...CLAUSE, inside }]] },
    { secrets: ['key'] },
    { passthroughTo: [['api.example']] },
  ])
    assert.equal(passthroughOf({ ...CHECK, ...change }), undefined, JSON.stringify(change));
  assert.equal(passthroughOf({ kind: 'http', layers: [[{ rule: 1, match: {} }]] }), undefined);
});

test("the set of a name's address is released if the address stays allowed without its identity", () => {
  const [allowed, denied] = [enforced(), enforced()];
  assert.deepEqual(allowed.state(), { released: [], passthrough: [[1, NAMES]] });
  allowed.lift(RESERVED.world);
  assert.deepEqual(allowed.state(), { released: [[1, 1]], passthrough: [] });
  denied.lift(RESERVED.host);
  assert.deepEqual(denied.state(), { released: [], passthrough: [] });
});

test('a set is released beside denials, and escapes them until one is for a name that it has allowed', () => {
  const { state, lift } = enforced();
  lift(RESERVED.world, denying('ads.example'));
  assert.deepEqual(state(), { released: [[1, 1]], passthrough: [[2, DENIALS]] });
  lift(RESERVED.world, denying('new.example'));
  assert.deepEqual(state().released, [[1, 1]]);
  lift(RESERVED.world, denying('*.example'));
  assert.deepEqual(state().released, [[1, 0]]);
});

test('a set is not released if its address gets another check, or if it did more than the denials that remain', () => {
  const [checked, strict] = [enforced(), enforced({ ...CHECK, secrets: ['key'] })];
  checked.lift(RESERVED.world, CHECK);
  strict.lift(RESERVED.world, denying('ads.example'));
  assert.deepEqual([checked.state().released, strict.state().released], [[], []]);
});

test('a failed change leaves the passthrough sets as they were, and a new peer adds its own', () => {
  const { state, lift, requests } = enforced();
  assert.throws(() => lift(RESERVED.world, denying('a.example'), () => assert.fail('refused')), /refused/);
  assert.deepEqual(state(), { released: [], passthrough: [[1, NAMES]] });
  requests.add(
    1,
    { subject: WEB, requests: [{ ...PORT, peer: ADDRESS + 1, far: denying('a.example') }] },
    () => {},
  );
  assert.deepEqual(
    state().passthrough.map(([, kind]) => kind),
    [NAMES, DENIALS],
  );
});
