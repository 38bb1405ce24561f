/** Statistics over several rounds of one measurement. */
export interface Spread {
  min: number;
  median: number;
  max: number;
  /** The interval that contains the true median with a confidence of 95 %, whatever the distribution. */
  low: number;
  high: number;
}

export function spread(values: number[]): Spread {
  const sorted = values.toSorted((a, b) => a - b);
  const middle = sorted.length >> 1;
  const upper = sorted[middle] ?? NaN;
  const median = sorted.length % 2 === 1 ? upper : ((sorted[middle - 1] ?? NaN) + upper) / 2;
  // the number of values below the true median is binomial
  const outside = Math.max(0, Math.floor((sorted.length - 1 - 1.96 * Math.sqrt(sorted.length)) / 2));
  const at = (position: number): number => sorted.at(position) ?? NaN;
  return { min: at(0), low: at(outside), median, high: at(-1 - outside), max: at(-1) };
}

export function median(values: number[]): number {
  return spread(values).median;
}

/** Returns the ratio of each round, so that effects on a whole round cancel out. */
export function ratios(values: number[], base: number[]): number[] {
  return values.map((value, round) => value / (base[round] ?? NaN));
}
