import assert from 'node:assert/strict';
import { test } from 'node:test';
import { openApi } from './openapi.ts';
import { compare, type Entry, type Files, freeze } from './snapshot.ts';

const DROPS: Entry = ['drops counter {reason}', 'Dropped packets'];
const UP: Entry = ['up gauge {}'];
const RELEASED = freeze({ metrics: [DROPS, UP] }, '1.0.0');

function faults(metrics: Entry[], edits: Files = {}): string[] {
  return compare({ metrics }, { ...RELEASED, ...edits }).faults;
}

test('a snapshot is sorted, and equals the stored one if the code is the same', () => {
  const { files } = compare({ metrics: [UP, DROPS] }, RELEASED);
  assert.equal(files['metrics'], 'drops counter {reason}\n    Dropped packets\nup gauge {}\n');
  assert.equal(files['metrics'], RELEASED['metrics']);
});

test('the removal of a released entry or of a whole interface is a fault', () => {
  assert.deepEqual(faults([DROPS]), ['removed or changed: metrics: up gauge {}']);
  assert.equal(compare({}, RELEASED).faults.length, 2);
});

test('the change of a released entry is a fault', () => {
  assert.deepEqual(faults([DROPS, ['up gauge {node}']]), ['removed or changed: metrics: up gauge {}']);
});

test('an addition passes, and may be removed again until it is released', () => {
  const metrics: Entry[] = [DROPS, UP, ['new gauge {}']];
  const added = compare({ metrics }, RELEASED);
  assert.deepEqual(added.faults, []);
  assert.match(added.files['metrics']!, /^new gauge \{\} \[unreleased\]$/m);
  assert.deepEqual(faults([DROPS, UP], added.files), []);
  assert.equal(faults([DROPS, UP], freeze({ metrics }, '1.1.0')).length, 1);
});

test('new wording passes and changes the snapshot', () => {
  const { faults, files } = compare({ metrics: [[DROPS[0], 'Drops'], UP] }, RELEASED);
  assert.deepEqual(faults, []);
  assert.notEqual(files['metrics'], RELEASED['metrics']);
});

test('a removal stays a fault if the entry is deleted or marked in the snapshot', () => {
  for (const line of ['', 'up gauge {} [unreleased]\n'])
    assert.match(faults([DROPS], { metrics: `${DROPS[0]}\n${line}` }).join(), /not those of release\.txt/);
});

test('a withdrawn entry may be removed only with a reason', () => {
  const withdrawn = 'metrics: up gauge {}\n    It was always 1.\n';
  const { faults: first, files } = compare({ metrics: [DROPS] }, { ...RELEASED, withdrawn });
  assert.deepEqual([first, faults([DROPS], { ...files, withdrawn })], [[], []]);
  assert.match(faults([DROPS], { withdrawn: 'metrics: up gauge {}\n' }).join(), /without a reason/);
});

test('a new field of a request passes only if it is optional', () => {
  const api = (fields: string[], required: string[]): { openapi: Entry[] } => {
    const requestBody = {
      content: { 'application/json': { schema: { $ref: '#/components/schemas/Rule' } } },
    };
    const paths = { '/rules': { put: { operationId: 'put', summary: '', requestBody, responses: {} } } };
    const properties = Object.fromEntries(fields.map((name) => [name, { type: 'string' }]));
    return { openapi: openApi({ paths, components: { schemas: { Rule: { properties, required } } } }) };
  };
  const released = freeze(api(['a'], ['a']), '1.0.0');
  assert.deepEqual(compare(api(['a', 'b'], ['a']), released).faults, []);
  assert.deepEqual(compare(api(['a', 'b'], ['a', 'b']), released).faults, [
    'removed or changed: openapi: Rule requires: a',
  ]);
});
