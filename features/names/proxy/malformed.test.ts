/** Malformed messages cause no exceptions, and only addresses that they contain are learned. */
import assert from 'node:assert/strict';
import test from 'node:test';
import { addressBytes } from '../../../base/core/index.ts';
import { sized } from '../../../base/core/long.test-support.ts';
import { SEED } from '../../../base/core/random.test-support.ts';
import { HEADER, truncate } from './message.ts';
import { type NameRules, reportAndDeliver } from './name-rules.ts';
import { refuse } from './query.ts';

const COUNT = sized(5_000, 1_000_000);
const NAME = '03617069076578616d706c6500'; // api.example
const QUERY = Buffer.from(`123401000001000000000000${NAME}00010001`, 'hex');
/** A CNAME record, an IPv4 address and an IPv6 address. */
const RESPONSE = Buffer.from(
  `123481800001000300000000${NAME}00010001` +
    'c00c00050001000000050004016dc00c' +
    'c02900010001000000050004c6336407' +
    'c029001c000100000005001020010db8000000000000000000000001',
  'hex',
);

let state = SEED + 1;
/** Returns a random number below `limit`, from Lehmer's generator. */
const below = (limit: number): number => (state = (state * 48_271) % 0x7fff_ffff) % limit;
const randomBytes = (length: number): Buffer => Buffer.from(Array.from({ length }, () => below(256)));

/** Returns a message with some wrong bytes, or cut off, or with other bytes at its end. */
function damaged(message: Buffer): Buffer {
  const copy = Buffer.from(message);
  for (let left = below(7); left > 0; left--) copy[below(copy.length)] = below(256);
  if (below(4) === 0) return copy.subarray(0, below(copy.length + 1));
  return below(4) === 0 ? Buffer.concat([copy, randomBytes(below(64))]) : copy;
}

/** Handles a message in both directions. Returns the learned addresses. */
function handle(message: Buffer): string[] {
  const learned: string[] = [];
  const rules: NameRules = {
    isAllowed: (name) => name === 'api.example',
    onAnswer: (_name, addresses) => void learned.push(...addresses),
  };
  const refusal = refuse(message, rules, { port: 4000, protocol: 17 });
  assert.ok(refusal === undefined || refusal.length === 0 || refusal.length >= HEADER);
  if (message.length < HEADER) return learned;
  reportAndDeliver(message, rules, () => {});
  assert.ok(truncate(message).length >= HEADER);
  return learned;
}

test(`${COUNT} malformed messages cause no error`, () => {
  let count = 0;
  for (let number = 0; number < COUNT; number++) {
    const message = damaged(below(2) === 0 ? QUERY : RESPONSE);
    try {
      for (const address of handle(message)) {
        assert.ok(message.includes(addressBytes(address).subarray(address.includes(':') ? 0 : 12)), address);
        count++;
      }
    } catch (cause) {
      throw new Error(`message ${message.toString('hex')}`, { cause });
    }
  }
  assert.ok(count > COUNT / 10);
});
