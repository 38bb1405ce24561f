/** Keeps the default run short: it has one test of each feature, and `scripts/test --long` adds the others. */
import { isLong } from '../../base/core/long.test-support.ts';

export { isLong, longTest } from '../../base/core/long.test-support.ts';

type Define = (...parameters: never[]) => unknown;

/** A function that defines a test. Its property `long` defines one that runs only with `--long`. */
export type WithLong<T extends Define> = T & { long: (...parameters: Parameters<T>) => void };

export function withLong<T extends Define>(define: T): WithLong<T> {
  const long = (...parameters: Parameters<T>): void => {
    if (isLong) define(...parameters);
  };
  return Object.assign(define, { long });
}

/** Returns the variants that this run tests: the first one, or all with `--long`. */
export function variants<T>(all: readonly T[]): readonly T[] {
  return isLong ? all : all.slice(0, 1);
}
