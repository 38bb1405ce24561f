import assert from 'node:assert/strict';
import test from 'node:test';
import * as fc from '../../base/core/random.test-support.ts';
import { TextCells } from './flow-ring.ts';

test('each cell returns its last text, of any length and with any characters', async () => {
  const text = fc.oneof(
    fc.constant(undefined),
    fc.string({ unit: fc.anyCharacter }),
    fc.integer({ min: 126, max: 130 }).map((length) => 'é'.repeat(length)),
    fc.string({ maxLength: 300, size: 'max' }),
  );
  const property = fc.property(fc.array(fc.tuple(fc.nat(2), text)), (writes) => {
    const cells = new TextCells(3);
    const expected = Array.from<string | undefined>({ length: 3 });
    for (const [cell, value] of writes) cells.set(cell, (expected[cell] = value));
    assert.deepEqual(
      [0, 1, 2].map((cell) => cells.get(cell)),
      expected,
    );
  });
  await fc.assert(property);
});
