/** Keeps tests short: they use small sizes, and `scripts/test --long` the full ones. */
import { test, type TestContext, type TestOptions } from 'node:test';

/** Whether repetitions, variants and soak tests run, too. */
export const isLong = process.env['WEIR_LONG'] !== undefined;

/** Returns a size or a number of repetitions: `small` by default, `full` with `--long`. */
export function sized<T>(small: T, full: T): T {
  return isLong ? full : small;
}

type Body = (context: TestContext) => void | Promise<void>;

/** Like `test` of node:test, for a test that runs only with `--long`. */
export const longTest = (isLong ? test : () => undefined) as (
  name: string,
  ...rest: [Body] | [TestOptions, Body]
) => void;
