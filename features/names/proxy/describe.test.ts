import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../../../base/core/random.test-support.ts';
import { describeResponse } from './describe.ts';

const DNS = { query: 'api.test', type: 'A', rcode: 0, addresses: ['203.0.113.10'], ttl: 60 };

/** Returns a message about "Api.test" with one address. */
function message(flags = '8180', type = '0001'): Buffer {
  const question = `03417069047465737400${type}0001`;
  return Buffer.from(`1234${flags}0001000100000000${question}c00c000100010000003c0004cb00710a`, 'hex');
}

test('describes a response by its question and its addresses', () => {
  assert.deepEqual(describeResponse(message()), DNS);
  assert.equal(describeResponse(message('8180', '0063'))?.type, '99');
});

test('an error and a cut record have no addresses, and a query is no response', () => {
  const empty = { query: 'api.test', type: 'A', addresses: [] };
  assert.deepEqual(describeResponse(message('8183')), { ...empty, rcode: 3 });
  assert.deepEqual(describeResponse(message().subarray(0, -1)), { ...empty, rcode: 0 });
  assert.equal(describeResponse(message('0100')), undefined);
});

test('a damaged response has a printable name, or none', async () => {
  const change = fc.tuple(fc.nat(message().length - 1), fc.nat(255));
  await fc.assert(
    fc.property(fc.array(change), fc.nat(message().length), (changes, length) => {
      const bytes = message();
      for (const [at, byte] of changes) bytes[at] = byte;
      assert.match(describeResponse(bytes.subarray(0, length))?.query ?? '', /^[!-~]*$/);
    }),
  );
});
