/** Measures work by counting lookups, because time measurements depend on the load of the machine. */
import assert from 'node:assert/strict';
import { type TestIpam, take } from './ipam.test-support.ts';

type Methods = Record<string, (this: unknown, ...args: unknown[]) => unknown>;

/** Methods that look up or iterate over elements of a Map or a Set. */
const LOOKUPS = [
  [Map.prototype, 'get'],
  [Map.prototype, 'has'],
  [Set.prototype, 'has'],
  [Object.getPrototypeOf(new Map().keys()), 'next'],
  [Object.getPrototypeOf(new Set().keys()), 'next'],
] as [Methods, string][];

/** Returns the number of lookups during `work`. */
export async function countLookups(work: () => Promise<void> | void): Promise<number> {
  let count = 0;
  const undo = LOOKUPS.map(([object, name]) => {
    const real = object[name]!;
    object[name] = function (...args) {
      count++;
      return real.apply(this, args);
    };
    return () => (object[name] = real);
  });
  try {
    await work();
  } finally {
    for (const each of undo) each();
  }
  return count;
}

/**
 * Allocates all `size` addresses of the pool. Fails if the last quarter needs more than 1.5 times the lookups of the
 * first.
 */
export async function allocateAll({ ipam }: Pick<TestIpam, 'ipam'>, id: string, size: number): Promise<void> {
  const quarter = Math.ceil(size / 4);
  const early = await countLookups(() => take(ipam, id, quarter));
  await take(ipam, id, size - 2 * quarter);
  const late = await countLookups(() => take(ipam, id, quarter));
  assert.equal(new Set(ipam.addresses().map(({ address }) => address)).size, size);
  assert.ok(early > quarter, 'every address is looked up');
  assert.ok(late < 1.5 * early, `the first quarter needed ${early} lookups, the last one ${late}`);
}
