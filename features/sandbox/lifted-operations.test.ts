import assert from 'node:assert/strict';
import { test } from 'node:test';
import { labelRules } from './host.test-support.ts';
import { liftedOperationWarnings } from './lifted-operations.ts';

test('an entry lifts the fields of another only with its method, also where that ignores case', () => {
  const parts = labelRules() as unknown as Parameters<typeof liftedOperationWarnings>[0];
  const narrow = 'git.example:443 PUT /(?i:Acme/app)/pulls field title';
  const counts = ['PUT', 'PUT /acme/.*', 'PUT /acme/app/pulls', 'POST', 'PUT /other/.*'].map(
    (request) => liftedOperationWarnings(parts, `${narrow}, git.example:443 ${request}`).length,
  );
  assert.deepEqual(counts, [1, 1, 1, 0, 0]);
});

test('a path lifts another one only if it is the same or a prefix with a wildcard, in the same case', () => {
  const parts = labelRules() as unknown as Parameters<typeof liftedOperationWarnings>[0];
  const narrow = 'git.example:443 PUT /app/pulls field title';
  const counts = ['/app/.*', '/app/pu', '/App/pulls'].map(
    (path) => liftedOperationWarnings(parts, `${narrow}, git.example:443 PUT ${path}`).length,
  );
  assert.deepEqual(counts, [1, 0, 0]);
});
