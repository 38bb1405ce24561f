import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { TlsFilter } from '../../../policy/index.ts';
import { SecretValues } from './secret-values.ts';
import { KEY, sourcesOf } from './slot-completer.test-support.ts';
import { knownTreatment } from './treatment.ts';

test('the treatment of a name is computed once, and again when a secret is for other names', () => {
  const filter: TlsFilter = { kind: 'tls', layers: [], secrets: [KEY.name] };
  const treat = (...names: string[]): ReturnType<typeof knownTreatment> =>
    knownTreatment(filter, 'a.example', new SecretValues(sourcesOf({}, [{ ...KEY, names }]).secrets));
  assert.equal(treat('a.example'), treat('a.example'));
  assert.deepEqual([treat('a.example').action, treat('b.example').action], ['open', 'pass']);
});

test('a container cannot fill the memory with the treatments of names', () => {
  const filter: TlsFilter = { kind: 'tls', layers: [] };
  const secrets = new SecretValues(sourcesOf({}).secrets);
  const first = knownTreatment(filter, 'a.example', secrets);
  for (let at = 0; at < 1_024; at++) knownTreatment(filter, `n${at}.example`, secrets);
  assert.notEqual(knownTreatment(filter, 'a.example', secrets), first);
});
