/**
 * Plans `weir protect NAME --add ENTRY`: a lasting entry that nothing has to learn. If the entry names a container that is
 * protected too, that one gets the other half of the rule.
 */
import { type api, UserError } from '../../base/core/index.ts';
import { namedBy } from '../../observe/index.ts';
import { type Direction, parseItem, PROJECT_LABEL, splitItem, splitItems } from '../../policy/index.ts';
import { exactPeer } from '../suggest/index.ts';
import { ANY_NAME, isInternet, NOTHING, toItems } from './entries.ts';
import type { PolicyView } from './policy-view.ts';
import {
  findScope,
  includes,
  isEverything,
  type Known,
  type Line,
  lineKey,
  projectSelector,
  type Scope,
  type Selector,
  selectorName,
} from './protection.ts';

const OTHER_END: Record<Direction, Direction> = { egress: 'ingress', ingress: 'egress' };

/**
 * @error PROTECT_ENTRY_REFUSED `weir protect --add` cannot add this entry, and has changed nothing. The message says why, and
 * what to write instead.
 */
function refusal(entry: string, reason: string, hint: string): UserError {
  return new UserError('PROTECT_ENTRY_REFUSED', `entry ${JSON.stringify(entry)}: ${reason}`, { hint });
}

/** Returns why an entry cannot stand in a list; undefined if it can. */
export function entryProblem(
  entry: string,
  direction: Direction,
  action: 'allow' | 'deny',
): { reason: string; hint: string } | undefined {
  const hint = 'write it as in api.example.com:443';
  const plain = entry.replace(ANY_NAME, '');
  try {
    toItems([entry], direction, action);
  } catch (error) {
    if (!(error instanceof UserError)) throw error;
    return { reason: error.message, hint: error.hint ?? hint };
  }
  if (entry === NOTHING || entry.startsWith('@') || /^$|[#,\s]/.test(plain))
    return { reason: 'is not one peer with a port', hint: `${hint}; presets and requests need a label` };
  return undefined;
}

/** Returns the containers that an entry's peer names; undefined if it names none by its name. */
function containersNamed(entry: string, own: Known, known: readonly Known[]): Known[] | undefined {
  const { peer } = splitItem(entry);
  if (peer.includes('=') || parseItem(peer).endpoints === undefined) return undefined;
  const [name, project = own.selector[PROJECT_LABEL]] = peer.split('@');
  const inProject = known.filter(({ selector }) => selectorName(selector) === `${project}/${name}`);
  const found = inProject.length > 0 ? inProject : known.filter((each) => each.name === peer);
  if (found.length > 0) return found;
  throw refusal(
    entry,
    'no such service or container runs',
    'write SERVICE, SERVICE@PROJECT or the name of a container',
  );
}

function linesFor(
  view: PolicyView,
  own: Known,
  { entry, direction }: Pick<Line, 'entry' | 'direction'>,
  known: readonly Known[],
): Line[] {
  const allow = ({ selector }: Known, side: Direction, text: string): Line => ({
    selector,
    direction: side,
    action: 'allow',
    entry: text,
  });
  if (view.hasOwnRules(own, direction))
    throw refusal(
      entry,
      `a label or an imported rule decides the ${direction} of ${selectorName(own.selector)}`,
      'add the entry there',
    );
  const others = containersNamed(entry, own, known);
  if (others === undefined) return [allow(own, direction, entry)];
  const withPeer = (peer: Known, of: Known): string =>
    exactPeer(namedBy(peer.name, peer.labels), namedBy(of.name, of.labels)) +
    entry.slice(splitItem(entry).peer.length);
  const isManaged = (other: Known): boolean =>
    (findScope(view.protection.scopes, other.selector)?.state ?? 'off') !== 'off' &&
    !view.hasOwnRules(other, OTHER_END[direction]);
  return others.flatMap((other) => [
    allow(own, direction, withPeer(other, own)),
    ...(isManaged(other) ? [allow(other, OTHER_END[direction], withPeer(own, other))] : []),
  ]);
}

/** Returns what a container keeps when entries restrict it without any learning: its other direction, and its project. */
function keptLines({ selector }: Known, direction: Direction): Line[] {
  const project = projectSelector(selector) === selector ? [] : Object.entries(projectSelector(selector));
  return [
    {
      selector,
      direction: OTHER_END[direction],
      action: 'allow',
      entry: 'all',
      reason: 'it has not learned',
    },
    ...project.map(([key, value]): Line => ({
      selector,
      direction,
      action: 'allow',
      entry: `${key.replace('container:', '')}=${value}`,
      reason: 'its own project',
    })),
  ];
}

/** Returns the lines that are not in force for good yet. Throws UserError PROTECT_ENTRY_REFUSED if one was denied. */
function newAmong(lines: readonly Line[], present: readonly Line[]): Line[] {
  const byKey = new Map(lines.map((line) => [lineKey(line), line]));
  for (const line of present) {
    if (line.action === 'deny' && byKey.has(lineKey(line)))
      throw refusal(
        line.entry,
        'it was denied',
        line.decision === undefined
          ? 'first take the denial back with --remove'
          : `first run \`weir review --undo ${line.decision}\``,
      );
    if (line.action === 'allow' && line.until === undefined) byKey.delete(lineKey(line));
  }
  return [...byKey.values()];
}

/** Returns the new lines, and the scopes of the containers that were not protected. Throws UserError PROTECT_ENTRY_REFUSED. */
export function planAddition(
  view: PolicyView,
  { named, known, since }: { named: readonly Selector[]; known: readonly Known[]; since: string },
  { entries = [], direction = 'egress' }: api.ProtectionRequest,
): { lines: Line[]; scopes: Scope[]; notes: string[] } {
  const { scopes: former, lines: present } = view.protection;
  if (named.some(isEverything))
    throw refusal(entries.join(), 'cannot be added to all containers', 'name the projects or services');
  const texts = entries.flatMap(splitItems);
  for (const entry of texts) {
    const problem = entryProblem(entry, direction, 'allow');
    if (problem !== undefined) throw refusal(entry, problem.reason, problem.hint);
  }
  const targets = known.filter(({ selector }) => named.some((outer) => includes(outer, selector)));
  if (texts.length === 0 || targets.length === 0)
    throw refusal(
      texts.join(),
      texts.length === 0 ? 'is empty' : 'none of these containers runs',
      'name a running service, and an entry such as api.example.com:443',
    );
  // `internet` is meant as a restriction, which would have no effect while a container learns.
  const restricts = direction === 'egress' && texts.some(isInternet);
  const stateOf = ({ selector }: Known): Scope['state'] => findScope(former, selector)?.state ?? 'off';
  const open = targets.filter(
    (each) => stateOf(each) === 'off' || (restricts && stateOf(each) === 'learning'),
  );
  const waiting = targets
    .filter((each) => !open.includes(each) && stateOf(each) !== 'enforced')
    .map(({ selector }) => selectorName(selector));
  const lines = [
    ...targets.flatMap((own) => texts.flatMap((entry) => linesFor(view, own, { entry, direction }, known))),
    ...open.flatMap((own) =>
      keptLines(own, direction).filter((line) => !view.hasOwnRules(own, line.direction)),
    ),
  ];
  return {
    lines: newAmong(lines, present),
    notes: Array.from(
      new Set(waiting),
      (name) => `${name} stays open until \`weir protect ${name} --enforce\``,
    ),
    scopes: open.map(({ selector }) => ({ selector, state: 'enforced', since })),
  };
}
