/** Chooses which of the learned lines `weir protect --enforce` adds to the lists that exist. */
import { type Direction, splitItem } from '../../policy/index.ts';
import { covers, HIDDEN, INTERNET, isDnsEntry, isInternet, isWide, NOTHING } from './entries.ts';
import type { PolicyView } from './policy-view.ts';
import {
  DIRECTIONS,
  type Known,
  type Line,
  lineKey,
  listKey,
  projectSelector,
  type Selector,
  selectorKey,
  selectorName,
} from './protection.ts';

interface Options {
  /** Set if no one reads the plan: the time of `--for` is over, or `--auto` takes a step. */
  unattended: 'for' | 'auto' | undefined;
  /** Whether a service has joined a project that had rules already. */
  isLater: (selector: Selector) => boolean;
  /** Whether a line was in the plan that the user has confirmed. */
  isShown: (line: Line) => boolean;
}

interface Additions {
  lines: Line[];
  /** The lines that were not shown, or that only the review adds. */
  late: Line[];
  notes: string[];
}

/** Whether a line shows that its service has been enforced. */
const isLearned = ({ decision, entry }: Line): boolean => decision === undefined || entry === NOTHING;

/** Returns the lines for one list that it has no answer to yet, and that no other of them covers. */
function undecided(present: readonly Line[], wanted: readonly Line[]): Line[] {
  const decided = new Set(present.map(({ entry }) => entry));
  const denied = new Set(
    present.flatMap(({ action, entry }) => (action === 'deny' ? splitItem(entry).peer : [])),
  );
  const lasting = present.filter(({ action, until }) => action === 'allow' && until === undefined);
  const wide = [...lasting, ...wanted].flatMap(({ entry }) => (isWide(entry) ? entry : []));
  // A pattern that has a port also allows its lookups.
  const isLookupOfPattern = (entry: string): boolean =>
    wide.some(
      (each) =>
        each !== entry && splitItem(each).peer === entry.replace(/:53\/udp$/, '') && each.includes('*'),
    );
  return wanted.filter(
    ({ entry }) =>
      !decided.has(entry) &&
      !(isInternet(entry) && decided.has(INTERNET)) &&
      !wide.some((each) => each !== entry && covers(each, entry)) &&
      !isLookupOfPattern(entry) &&
      // A connection counts for all names at its address, so a denied name would return with the port of another one.
      !denied.has(isDnsEntry(entry) ? splitItem(entry).peer : entry.replace(/:53\/udp$/, '')),
  );
}

/** Returns the lines for these containers that are neither decided already nor the matter of other rules. */
export function additions(
  view: PolicyView,
  wanted: readonly Line[],
  known: readonly Known[],
  { unattended, isLater, isShown }: Options,
): Additions {
  const result: Additions = { lines: [], late: [], notes: [] };
  const byList = Map.groupBy(new Map(wanted.map((line) => [lineKey(line), line])).values(), listKey);
  const enforcedProjects = new Set(
    view.protection.lines.filter(isLearned).map(({ selector }) => selectorKey(projectSelector(selector))),
  );
  const wasClosed = (selector: Selector, hadRules: boolean): boolean => {
    // Under `--auto`, a service with rules learns again only before it was ever enforced.
    if (unattended === 'auto') return !hadRules && isLater(selector);
    return hadRules || (unattended === 'for' && enforcedProjects.has(selectorKey(projectSelector(selector))));
  };
  const add = (selector: Selector, direction: Direction): void => {
    const present = view.list(selector, direction);
    const seen = undecided(present, byList.get(listKey({ selector, direction })) ?? []);
    const wasEnforced = present.some(isLearned);
    // A scanner finds a published port within minutes, so learning again must not leave one open that was closed before.
    const isExposing = ({ entry }: Line): boolean =>
      direction === 'ingress' &&
      ['world', HIDDEN].includes(splitItem(entry).peer) &&
      wasClosed(selector, wasEnforced);
    const [exposing, others] = [seen.filter(isExposing), seen.filter((line) => !isExposing(line))];
    const [added, late] = [others.filter(isShown), others.filter((line) => !isShown(line))];
    result.notes.push(
      ...exposing.map(
        ({ entry }) => `${selectorName(selector)}: only \`weir review\` adds ${entry} to its ingress`,
      ),
    );
    result.late.push(...late, ...exposing);
    result.lines.push(...added);
    if (added.length === 0 && !wasEnforced)
      result.lines.push({ selector, direction, action: 'allow', entry: NOTHING });
  };
  for (const replicas of Map.groupBy(known, ({ selector }) => selectorKey(selector)).values())
    for (const direction of DIRECTIONS) {
      const { selector } = replicas[0]!;
      if (!replicas.every((each) => view.hasOwnRules(each, direction))) add(selector, direction);
      else
        result.notes.push(
          `${selectorName(selector)}: its ${direction} is left to its label or imported rule`,
        );
    }
  return result;
}
