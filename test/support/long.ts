/** Keeps the default run short: it has one test of each feature, and `scripts/test --long` adds the others. */
import { test, type TestContext, type TestOptions } from 'node:test';

/** Whether repetitions, variants and soak tests run, too. */
export const isLong = process.env['WEIR_LONG'] !== undefined;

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

type Body = (context: TestContext) => void | Promise<void>;

/** Like `test` of node:test, for a test that runs only with `--long`. */
export const longTest = (isLong ? test : () => undefined) as (
  name: string,
  ...rest: [Body] | [TestOptions, Body]
) => void;
