import { test } from 'node:test';
import assert from 'node:assert/strict';
import { sized } from '../base/core/long.test-support.ts';
import { AddressBlock, ANY, UNKNOWN } from './address-block.ts';
import { setUp, next, pool, refused } from './ipam.test-support.ts';
import { allocateAll } from './lookups.test-support.ts';

const LENGTH = sized(21, 18);
const SIZE = 2 ** (32 - LENGTH) - 2;

test(`allocates all ${SIZE} addresses of a pool, the last ones as fast as the first`, async () => {
  await using at = await setUp();
  const { id } = await pool(at.ipam, `10.64.0.0/${LENGTH}`);
  await allocateAll(at, id, SIZE);
  await assert.rejects(
    next(at.ipam, id),
    refused('POOL_EXHAUSTED', new RegExp(`all of its ${SIZE} addresses`)),
  );
  await at.restart();
  assert.equal(at.ipam.addresses().length, SIZE);
  await at.ipam.releaseAddress(id, '10.64.5.7');
  assert.equal(await next(at.ipam, id), `10.64.5.7/${LENGTH}`);
  await at.ipam.releasePool(id);
  assert.deepEqual(await at.store.list('ipam/'), []);
});

test('a block counts the usable, allocated and quarantined addresses of a small range and of a large one', () => {
  const block = new AddressBlock();
  block.extend({ first: 0n, last: 99n }, [0n, 99n]);
  for (const number of [0n, 1n, 2n, 3n, 50n, 51n]) block.remember(number, { order: 0, freedAt: 0 });
  for (const number of [2n, 4n, 60n, 61n, 62n]) block.hold(number, 'local', 'pool');
  assert.deepEqual(block.count({ first: 1n, last: 4n }), { capacity: 4, held: 2, quarantined: 2 });
  assert.deepEqual(block.count({ first: 2n, last: 60n }), { capacity: 59, held: 3, quarantined: 3 });
  assert.equal(block.lastRelease(2n), undefined, 'it is being allocated again');
  assert.equal(block.choose([{ first: 0n, last: 1n }], ANY), 1n, 'a reserved address is not used again');
});

test('a container prefers its own last address to that of a namesake, and takes none of a stranger', () => {
  const block = new AddressBlock();
  const owners = [undefined, { id: 'a', name: 'old' }, { id: 'b', name: 'web' }, { id: 'c', name: 'db' }];
  for (const [at, owner] of owners.entries())
    block.remember(BigInt(at), { ...(owner && { owner }), order: at, freedAt: 0 });
  const choiceOf = (id: string, name: string): bigint | undefined =>
    block.choose([{ first: 0n, last: 9n }], { ...ANY, claimant: { id, name } });
  assert.deepEqual([choiceOf('a', 'web'), choiceOf('d', 'web'), choiceOf('d', 'new')], [1n, 2n, 4n]);
});

test("above the limit of the quarantine, the oldest address is reused even if Docker's state is unknown", () => {
  const [block, range] = [new AddressBlock(), { first: 0n, last: 2_000n }];
  block.extend(range, []);
  const release = (number: bigint) =>
    block.remember(number, { owner: { id: `c${number}`, name: '' }, order: 0, freedAt: 0 });
  for (let number = 0n; number < 1_024n; number++) release(number);
  assert.equal(block.choose([range], UNKNOWN), 1_024n);
  release(1_024n);
  assert.equal(block.choose([range], { ...UNKNOWN, claimant: { id: 'new', name: 'new' } }), 0n);
  assert.equal(block.choose([range], { ...ANY, existing: new Set(['c0']) }), 1n);
});
