import assert from 'node:assert/strict';
import test from 'node:test';
import { RESERVED } from '../../../base/identity/index.ts';
import {
  PEER_ANY,
  type PolicyEntry,
  type RequestEntry,
  type RequestFilter,
  type TlsFilter,
} from '../../../policy/index.ts';
import { type Numbering, renumber } from './renumber.ts';
import { tableEntries } from './request-table.ts';

type Label = Pick<TlsFilter, 'secrets' | 'missing' | 'secretPort'>;

/** Returns for each step the set of each subject, which has one filter with this label. */
function numbersOf(...steps: Label[][]): unknown[] {
  let numbering: Numbering = { table: new Map(), sets: new Map() };
  let last = 0;
  return steps.map((labels) => {
    const subjects = labels.map((label, subject) => {
      const far: TlsFilter = { kind: 'tls', layers: [], ...label };
      const entry = { direction: 'egress', peer: 0, port: 443, portBits: 16, far } as const;
      return [subject, { entries: [], requests: [entry] }] as [
        number,
        { entries: []; requests: [typeof entry] },
      ];
    });
    numbering = renumber(numbering, { subjects: new Map(subjects), hasPeer: () => true }, () => ++last);
    return labels.map((_, subject) => tableEntries(numbering.table, subject)[0]?.far);
  });
}

test('a set keeps its number when a secret is deleted, and shares it with no other label', () => {
  const [both, deleted, one] = [
    { secrets: ['a', 'b'] },
    { secrets: ['a'], missing: ['b'] },
    { secrets: ['a'] },
  ];
  assert.deepEqual(numbersOf([both], [deleted, one]), [[1], [1, 2]]);
  assert.deepEqual(numbersOf([both], [one]), [[1], [2]]);
  assert.deepEqual(numbersOf([deleted], [both]), [[1], [2]]);
});

test('a set gets a new number if its secrets move to or from their port, but not if they are deleted', () => {
  const onPort: Label = { secrets: ['a'], secretPort: 8443 };
  assert.deepEqual(numbersOf([{ secrets: ['a'] }], [onPort]), [[1], [2]]);
  assert.deepEqual(numbersOf([onPort], [{ missing: ['a'] }]), [[1], [1]]);
});

const PORT = { direction: 'ingress', port: 80, portBits: 16 } as const;

function http(path: string): RequestFilter {
  return { kind: 'http', layers: [[{ rule: 1, match: { path } }]] };
}

/** Returns the sets of the second entry, and the released ones. The first has set 1. Then only `allowed` may connect. */
function after(first: RequestEntry, second: RequestEntry, allowed = PEER_ANY): unknown {
  const entry: PolicyEntry = { ...PORT, peer: allowed, protocol: 6, verdict: 'allow', rule: 1 };
  let last = 0;
  const step = (before: Numbering, request: RequestEntry): ReturnType<typeof renumber> => {
    const requests = request.peer === PEER_ANY ? [request] : [request, { ...PORT, peer: PEER_ANY }];
    const subjects = new Map([[300, { entries: [entry], requests }]]);
    return renumber(before, { subjects, hasPeer: () => true }, () => ++last);
  };
  const { sets, released } = step(step({ table: new Map(), sets: new Map() }, first), second);
  return { sets: [...sets.keys()], released };
}

test('changed rules get a new number if they apply to further connections, or are no longer for TLS', () => {
  const first = { ...PORT, peer: 301, far: http('/1') };
  assert.deepEqual(after(first, { ...first, far: http('/2') }), { sets: [1], released: [] });
  assert.deepEqual(after(first, { ...PORT, peer: PEER_ANY, far: http('/2') }), { sets: [2], released: [] });
  const tls = { ...first, far: { kind: 'tls', layers: [] } } satisfies RequestEntry;
  assert.deepEqual(after(tls, { ...first, far: { kind: 'http', layers: [] } }), { sets: [2], released: [] });
});

test('a set is released if only denied peers keep it, and the near addresses of a range are other hosts', () => {
  const [filter, range] = [http('/1'), 0x100_0001];
  const keptBy = (peer: number, distance: 'near' | 'far'): unknown =>
    after(
      { ...PORT, peer, far: filter, near: filter },
      { ...PORT, peer, [distance]: filter },
      RESERVED['remote-node'],
    );
  assert.deepEqual(keptBy(range, 'near'), { sets: [1], released: [] });
  assert.deepEqual(keptBy(range, 'far'), { sets: [2], released: [1] });
  assert.deepEqual(keptBy(301, 'near'), { sets: [2], released: [1] });
});
