/** Keeps tests short: they use small sizes, and `scripts/test --long` the full ones. */
import { test, type TestContext, type TestOptions } from 'node:test';

/** Whether repetitions, variants and soak tests run, too. */
export const isLong = process.env['WEIR_LONG'] !== undefined;

/**
 * Returns a size or a number of repetitions: `small` by default, `full` with WEIR_LONG=1, and `soak` with WEIR_LONG=soak,
 * which `scripts/test --long` sets unless WEIR_SOAK is off.
 */
export function sized<T>(small: T, full: T, soak: T = full): T {
  if (!isLong) return small;
  return process.env['WEIR_LONG'] === 'soak' ? soak : full;
}

type Body = (context: TestContext) => void | Promise<void>;

/** Like `test` of node:test, for a test that runs only with `--long`. */
export const longTest = (isLong ? test : () => undefined) as (
  name: string,
  ...rest: [Body] | [TestOptions, Body]
) => void;
