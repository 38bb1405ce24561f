import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Presets } from '../../policy/index.ts';
import { labelRules } from './host.test-support.ts';
import { liftedOperationWarnings } from './lifted-operations.ts';

test('an entry lifts the fields of another only with its method, also where that ignores case', () => {
  const parts = labelRules();
  const narrow = 'git.example:443 PUT /(?i:Acme/app)/pulls field title';
  const counts = ['PUT', 'PUT /acme/.*', 'PUT /acme/app/pulls', 'POST', 'PUT /other/.*'].map(
    (request) => liftedOperationWarnings(parts, `${narrow}, git.example:443 ${request}`).length,
  );
  assert.deepEqual(counts, [1, 1, 1, 0, 0]);
});

test('a path lifts another one only if it is the same or a prefix with a wildcard, in the same case', () => {
  const parts = labelRules();
  const narrow = 'git.example:443 PUT /app/pulls field title';
  const counts = ['/app/.*', '/app/pu', '/App/pulls'].map(
    (path) => liftedOperationWarnings(parts, `${narrow}, git.example:443 PUT ${path}`).length,
  );
  assert.deepEqual(counts, [1, 0, 0]);
});

test('an entry that allows reading beside changes is lifted too, and the warning names the first that is', () => {
  const [first, second] = ['query mutation addStar', 'mutation addComment'].map(
    (operations) => `git.example:443 POST /graphql ${operations}`,
  );
  const warnings = liftedOperationWarnings(labelRules(), `${first}, ${second}, git.example:443`);
  assert.match(warnings.join('\n'), /^[^\n]*addStar[^\n]*$/);
});

test('the entries of one preset do not lift each other', () => {
  const parts = labelRules();
  const text = 'git.example:443 POST /graphql mutation addStar\ngit.example:443';
  parts.presets.current = new Presets([{ name: 'git', path: 'git.txt', text }]);
  assert.deepEqual(liftedOperationWarnings(parts, '@git, other.example:443'), []);
});
