/** Keeps the unit tests short: they use small sizes, and `scripts/test --long` the full ones. */
import { test, type TestContext } from 'node:test';

const isLong = process.env['WEIR_LONG'] !== undefined;

/** Returns a size or a number of repetitions: `small` by default, `full` with `--long`. */
export function sized<T>(small: T, full: T): T {
  return isLong ? full : small;
}

/** Defines a test that runs only with `--long`. */
export function longTest(name: string, run: (context: TestContext) => void | Promise<void>): void {
  if (isLong) test(name, run);
}
