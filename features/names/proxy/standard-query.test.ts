import assert from 'node:assert/strict';
import { test } from 'node:test';
import { isStandardQuery } from './message.ts';

function header(flags: number, questions: number): Buffer {
  const bytes = Buffer.alloc(12);
  bytes.writeUInt16BE(flags, 2);
  bytes.writeUInt16BE(questions, 4);
  return bytes;
}

test('only a whole header of a query with one question is taken for DNS', () => {
  assert.equal(isStandardQuery(header(0x0100, 1)), true);
  const others = [
    header(0, 0),
    header(0, 2),
    header(0x8000, 1),
    header(0x2800, 1),
    header(0, 1).subarray(0, 11),
  ];
  for (const message of others) assert.equal(isStandardQuery(message), false);
});
