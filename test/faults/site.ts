/**
 * A site is a position in the code where a probe goes. The probe gets a truth value and passes it on, so a site has two
 * outcomes, false and true, each with its own number. A fault inverts one of them. For example, `if (isDenied)` becomes
 * `if (PROBE(8, isDenied))`. The fault of outcome 8 is "true where it was false", and that of 9 is "false where it was
 * true". A call `check()` becomes `PROBE(10, true) && check()`, so that the fault of outcome 11 omits it.
 *
 * While it records, the probe notes the outcomes that it sees. A test cannot catch a fault whose outcome it has not
 * reached, since the code then behaves as without the fault.
 */

export interface Site {
  /** Offsets in the text. */
  start: number;
  end: number;
  /** What the faults do: the first one where the value was false, the second where it was true. */
  faults: [string | undefined, string | undefined];
  /** The text before and after the site. `PROBE(` in them stands for the call of the probe with the site's first outcome. */
  before: string;
  after: string;
  /** Whether the two texts replace the site. */
  replaces?: boolean;
}

export const ALWAYS_TRUE = 'always true';
export const ALWAYS_FALSE = 'always false';
export const OMITTED = 'omitted';

/** Which of the two faults of a condition are worth trying. */
export interface Directions {
  toTrue: boolean;
  toFalse: boolean;
}

export function conditionSite(start: number, end: number, { toTrue, toFalse }: Directions): Site[] {
  if (!toTrue && !toFalse) return [];
  const faults: Site['faults'] = [toTrue ? ALWAYS_TRUE : undefined, toFalse ? ALWAYS_FALSE : undefined];
  return [{ start, end, faults, before: 'PROBE((', after: '))' }];
}

/** Returns the text with a call of the function `probe` at each site. Outer sites must come before those inside them. */
export function instrument(
  text: string,
  sites: readonly (Site & { outcome: number })[],
  probe: string,
): string {
  const edits = sites.flatMap(({ start, end, before, after, replaces, outcome }, order) => [
    {
      at: start,
      until: replaces ? end : start,
      order,
      text: before.replace('PROBE(', `${probe}(${outcome}, `),
    },
    // At the same offset, inner sites close first, and all close before the next one opens.
    { at: end, until: end, order: -order - 1, text: after },
  ]);
  let result = '';
  let copied = 0;
  for (const edit of edits.sort((a, b) => a.at - b.at || a.order - b.order)) {
    result += text.slice(copied, edit.at) + edit.text;
    copied = edit.until;
  }
  return result + text.slice(copied);
}
