/** Parses lengths of time, such as 1h30m. */

const UNITS: Record<string, number> = { ms: 0.001, s: 1, m: 60, h: 3_600, d: 86_400, w: 604_800 };
const PART = /(\d{1,15}(?:\.\d+)?) ?(ms|[smhdw]) ?/gy;

/** Returns the seconds, or undefined if the text is no length of time. Letter case does not matter. */
export function parseDuration(original: string): number | undefined {
  const text = original.trim().toLowerCase();
  if (text === '' || text.replace(PART, '') !== '') return undefined;
  return [...text.matchAll(PART)].reduce(
    (sum, [, count, unit = '']) => sum + Number(count) * UNITS[unit]!,
    0,
  );
}
