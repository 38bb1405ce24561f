import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { test } from 'node:test';

/** It runs in its own process, because the allocator's settings apply to all tests of this one. */
const SCRIPT = `
  import koffi from 'koffi';
  import { reusingMemory, tuneAllocator } from ${JSON.stringify(import.meta.resolve('./allocator.js'))};
  const malloc = koffi.load(null).func('uintptr_t malloc(size_t size)');
  const heapEnd = koffi.load(null).func('uintptr_t sbrk(intptr_t increment)');
  const mapped = [];
  const allocate = () => mapped.push(malloc(16_000_000) > heapEnd(0));
  tuneAllocator();
  allocate();
  await reusingMemory(async () => {
    allocate();
    await reusingMemory(async () => {});
    allocate();
    throw new Error();
  }).catch(allocate);
  console.log(JSON.stringify(mapped));
`;

test('large blocks have their own mappings, except until the last work that reuses memory has ended or failed', () => {
  const output = execFileSync(process.execPath, ['--input-type=module', '-e', SCRIPT], {
    cwd: import.meta.dirname,
  });
  assert.deepEqual(JSON.parse(String(output)), [true, false, false, true]);
});
