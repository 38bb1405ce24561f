/** Runs paired rounds: each round measures every candidate once, in rotating order. The first round is a warm-up. */
import { median, ratios, spread } from './spread.ts';
import { quiet } from './quiet.ts';
import type { Bar, RatioRow } from './report.ts';

/** Measures once. The result must be positive. */
export type Measure = () => Promise<number>;

export async function paired<Name extends string>(
  rounds: number,
  contenders: Record<Name, Measure>,
  pause = quiet,
): Promise<Record<Name, number[]>> {
  const names = Object.keys(contenders) as Name[];
  const results = Object.fromEntries(names.map((name) => [name, [] as number[]])) as Record<Name, number[]>;
  for (let round = -1; round < rounds; round++) {
    for (let turn = 0; turn < names.length; turn++) {
      const name = names[(round + 1 + turn) % names.length] as Name;
      await pause();
      const value = await contenders[name]();
      if (round >= 0) results[name].push(value);
    }
  }
  return results;
}

/**
 * The same for short measurements that leave no work behind, without pauses. The speed of a shared machine changes within
 * seconds, so many short rounds are more exact than a few long ones.
 */
export async function pairedClosely<Name extends string>(
  rounds: number,
  contenders: Record<Name, Measure>,
): Promise<Record<Name, number[]>> {
  await quiet();
  return paired(rounds, contenders, () => Promise.resolve());
}

export interface Comparison {
  what: string;
  unit: string;
  /** Target for the ratio. By default there is none. */
  bar?: Bar;
}

/** Returns a row that compares `values` with `base`, and `again` (a second measurement of the base) with `base`. */
export function compare(
  { what, unit, bar }: Comparison,
  values: number[],
  { base, again }: { base: number[]; again: number[] },
): RatioRow {
  return {
    what,
    unit,
    base: median(base),
    value: median(values),
    ratio: spread(ratios(values, base)),
    again: spread(ratios(again, base)),
    rounds: values.length,
    ...(bar === undefined ? {} : { bar }),
  };
}
