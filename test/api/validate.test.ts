import assert from 'node:assert/strict';
import { test } from 'node:test';
import { EXPECTED, findings, PROJECT } from './validate-rig.ts';

test('validate checks the values that Compose takes from variables and other files', () => {
  assert.match(findings(PROJECT), EXPECTED);
});
