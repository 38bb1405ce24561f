import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parseCidr } from '../base/core/index.ts';
import { isSamePool, type Pool } from './pool-id.ts';

test('two pools are the same if they differ in nothing but their IDs', () => {
  const pool: Pool = { id: 'one', addressSpace: 'global', cidr: parseCidr('10.77.0.0/24') };
  const changes: Partial<Pool>[] = [
    { id: 'other' },
    { addressSpace: 'local' },
    { cidr: parseCidr('10.78.0.0/24') },
    { range: parseCidr('10.77.0.0/25') },
  ];
  assert.deepEqual(
    changes.map((change) => isSamePool(pool, { ...pool, ...change })),
    [true, false, false, false],
  );
});
