import assert from 'node:assert/strict';
import { test } from 'node:test';
import { compile } from '../index.ts';
import { defaultDenyOrigins } from './default-deny.ts';

test('a declared rule is the origin of default deny, also with further labels, unless no policy is enforced', () => {
  const labels = ['a=b', 'weir:from=weir.egress=none'];
  const policy = compile(
    [labels, ['imported']].map((each) => ({ labels: each, endpointSelector: {}, egress: [{}] })),
  );
  const originsIn = (mode: 'default' | 'never'): string[] =>
    defaultDenyOrigins(policy, { id: 300, labels: ['weir:name=web'] }, 'egress', { mode, groupOf: () => 0 });
  assert.deepEqual([originsIn('default'), originsIn('never')], [labels, []]);
});
