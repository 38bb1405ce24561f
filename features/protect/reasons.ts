/** Gives a reason to the learned lines that allow more than they seem to, so that the plan and the log mark them. */
import { splitItem } from '../../policy/index.ts';
import { isBareAddress } from './bridge-notes.ts';
import { isDnsEntry } from './entries.ts';
import { includes, type Line, listKey, type Selector } from './protection.ts';

export const MISSED_LOOKUP = 'it ran before learning, so weir keeps this address only until its next start';
const ANY_LOOKUP = 'it can look up any name at this server';

/** `unstarted` has the services that will learn again after their next start. */
export function withReasons(lines: readonly Line[], unstarted: readonly Selector[]): Line[] {
  const withNames = new Set(lines.filter(({ entry }) => isDnsEntry(entry)).map(listKey));
  return lines.map((line) => {
    if (line.direction !== 'egress' || line.reason !== undefined) return line;
    if (splitItem(line.entry).port === '53' && !withNames.has(listKey(line)))
      return { ...line, reason: ANY_LOOKUP };
    const isMissed = isBareAddress(line) && unstarted.some((selector) => includes(selector, line.selector));
    return isMissed ? { ...line, reason: MISSED_LOOKUP } : line;
  });
}
