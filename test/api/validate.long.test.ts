import assert from 'node:assert/strict';
import { test } from 'node:test';
import { peer } from '../support/peers.ts';
import { EXPECTED, findings, PROJECT } from './validate-rig.ts';

test('with Compose 5, validate checks override files and includes, and says why Compose refuses a file', () => {
  const path = `${peer('compose')}/bin:${process.env['PATH']}`;
  assert.match(findings(PROJECT, path), EXPECTED);
  const files = {
    'other.yaml': 'services: { db: { image: a, labels: { weir.ingress: web:99999 } } }',
    'c.yaml':
      "include: [other.yaml]\nservices:\n  web: { env_file: none.env, labels: { weir.egress: 'db:${GOOD}000' } }\n",
  };
  assert.match(findings(files, path), /^1 error service db: .*99999.*\n3 error service web: .*80000.*$/);
  assert.match(
    findings({ 'c.yaml': files['c.yaml'] }, path),
    /^1 warning include is not checked: .*other\.yaml/,
  );
});
