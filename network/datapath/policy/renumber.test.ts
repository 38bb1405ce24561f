import assert from 'node:assert/strict';
import test from 'node:test';
import type { TlsFilter } from '../../../policy/index.ts';
import { type Numbering, renumber } from './renumber.ts';
import { tableEntries } from './request-table.ts';

type Label = Pick<TlsFilter, 'secrets' | 'missing'>;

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
