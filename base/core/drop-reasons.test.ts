import assert from 'node:assert/strict';
import test from 'node:test';
import * as reasons from './drop-reasons.ts';

test('each constant for a drop reason has the number of its name in the table', () => {
  const constants = Object.entries(reasons).filter(([name]) => /^DROP_(?!REASONS)/.test(name));
  assert.ok(constants.length > 0);
  for (const [name, code] of constants) assert.equal(`DROP_${reasons.DROP_REASONS[Number(code)]?.[0]}`, name);
});
