/** Joins the open entries of all hosts into the list of `weir review`, and turns decisions on them into lines. */
import { type api, type Steps, UserError } from '../../../base/core/index.ts';
// past the index: it does not export the advice, which the page imports directly too
import { isDnsName } from '../../../policy/advice/allowance.ts';
import { isContainer, refusedName } from '../../../policy/advice/peers.ts';
import { type Plan, timeText } from '../plan.ts';
import type { PolicyView } from '../policy-view.ts';
import { type Line, lineKey, lineView, type Protection } from '../protection.ts';
import { denialBy, findChoices } from './choices.ts';
import type { OpenEntry } from './open-entries.ts';
import { OTHERS, WORLD } from './sighting.ts';

/** The ID of the one entry for all denied clients of the internet. */
const OUTSIDE = 'outside';
/** Denying the entry for all others lasts a day, or further folding would never be reported. */
const FOLD_SECONDS = 86_400;

const isOfScanner = ({ kind, client }: OpenEntry): boolean => kind === 'denied' && client === WORLD;

function sum(entries: readonly OpenEntry[]): OpenEntry {
  return {
    ...(entries.find(({ kind }) => kind === 'denied') ?? entries[0]!),
    firstSeen: Math.min(...entries.map(({ firstSeen }) => firstSeen)),
    lastSeen: Math.max(...entries.map(({ lastSeen }) => lastSeen)),
    count: entries.reduce((total, { count }) => total + count, 0),
  };
}

/** Returns each entry once, denials first. Every host gets the same result. */
export function mergeEntries(entries: readonly OpenEntry[]): OpenEntry[] {
  const order = ({ kind, client, server, port }: OpenEntry): string => [kind, client, server, port].join(' ');
  const byId = Map.groupBy(
    entries.toSorted((a, b) => a.firstSeen - b.firstSeen),
    ({ id }) => id,
  );
  return Array.from(byId.values(), sum).toSorted((a, b) => (order(a) < order(b) ? -1 : 1));
}

/** Replaces the entries for denied clients of the internet by one. */
export function withOneForScanners(entries: readonly OpenEntry[]): OpenEntry[] {
  const scans = entries.filter(isOfScanner);
  if (scans.length < 2) return [...entries];
  return [
    ...entries.filter((each) => !isOfScanner(each)),
    { ...sum(scans), id: OUTSIDE, server: '(closed ports)', port: '' },
  ];
}

const OUTSIDE_NOTE = 'most of these are scanners; to open one port, see `weir review --outside`';

export function* entryViews(view: PolicyView, entries: readonly OpenEntry[]): Steps<api.ReviewEntry[]> {
  const views: api.ReviewEntry[] = [];
  for (const entry of entries) {
    const { id, kind, client, server, port, count } = entry;
    const { allow, deny, note } =
      id === OUTSIDE ? { allow: [], deny: [], note: OUTSIDE_NOTE } : findChoices(view, entry);
    const times = { firstSeen: timeText(entry.firstSeen), lastSeen: timeText(entry.lastSeen) };
    views.push({
      id,
      kind,
      client,
      server,
      port,
      ...times,
      count,
      allows: allow.map(lineView),
      denies: deny.map(lineView),
      ...(note && { note }),
    });
    yield;
  }
  return views;
}

/**
 * @error REVIEW_REFUSED `weir review` cannot make this decision, and has changed nothing. Either the ID is that of no open
 * entry, or a rule that it cannot override would still deny the connection, such as the label of an image.
 */
function refusal(id: string, reason: string): UserError {
  return new UserError('REVIEW_REFUSED', `entry ${JSON.stringify(id)}: ${reason}`);
}

export interface DecisionFacts {
  now: number;
  entries: readonly OpenEntry[];
  blockListOf(name: string): string | undefined;
  /** Returns the policy as it would be with another protection. */
  preview(protection: Protection): PolicyView;
}

/** Throws UserError REVIEW_REFUSED. A decision that was made already changes nothing. */
export function planDecision(view: PolicyView, request: api.ReviewDecision, facts: DecisionFacts): Plan {
  const { action, ids } = request;
  const { scopes, lines } = view.protection;
  if (action === 'undo') {
    const unknown = ids.find((id) => !lines.some(({ decision }) => decision === id));
    if (unknown !== undefined) throw refusal(unknown, 'no decision has this ID; `weir protect` lists them');
    return { protection: { scopes, lines: lines.filter(({ decision = '' }) => !ids.includes(decision)) } };
  }
  const entries = ids.flatMap((id) => findEntries(view, id, request, facts.entries));
  const added = entries.flatMap((entry) => {
    const choices = findChoices(view, entry);
    if (choices[action].length === 0) throw refusal(entry.id, choices.note ?? 'no rule can describe it');
    const seconds = request.seconds ?? (entry.server === OTHERS ? FOLD_SECONDS : undefined);
    const until = seconds === undefined ? {} : { until: timeText(facts.now + seconds * 1000) };
    return choices[action].map((line): Line => ({ ...line, decision: entry.id, ...until }));
  });
  const present = new Set(lines.map(lineKey));
  const fresh = added.filter((line) => !present.has(lineKey(line)) && present.add(lineKey(line)));
  const protection = { scopes, lines: [...lines, ...fresh] };
  if (action === 'allow') requireAllowed(facts.preview(protection), entries, facts);
  return { protection };
}

function findEntries(
  view: PolicyView,
  id: string,
  { action, seconds }: api.ReviewDecision,
  open: readonly OpenEntry[],
): OpenEntry[] {
  if (id === OUTSIDE && action === 'allow') throw refusal(id, OUTSIDE_NOTE);
  const found = open.filter((entry) => (id === OUTSIDE ? isOfScanner(entry) : entry.id === id));
  if (found.length > 0 || id === OUTSIDE) return found;
  const line = view.protection.lines.find(({ decision }) => decision === id);
  if (line === undefined) throw refusal(id, 'it is not open; `weir review` lists those that are');
  if (
    view.dismissed.has(id) === (action === 'deny') &&
    (line.until === undefined) === (seconds === undefined)
  )
    return [];
  throw refusal(id, `it has another decision, which \`weir review --undo ${id}\` ends`);
}

function requireAllowed(after: PolicyView, entries: readonly OpenEntry[], facts: DecisionFacts): void {
  for (const { id, server, flow } of entries) {
    const isSite = flow !== undefined && (refusedName(flow) !== undefined || !isContainer(flow.destination));
    const list = isSite && isDnsName(server) ? facts.blockListOf(server) : undefined;
    if (list !== undefined)
      throw refusal(
        id,
        `the block list ${list} would still refuse the name: see \`weir block check ${server}\``,
      );
  }
  for (const entry of entries.filter(({ kind }) => kind === 'denied')) {
    const reason = denialBy(after, entry, 'egress') ?? denialBy(after, entry, 'ingress');
    if (reason !== undefined) throw refusal(entry.id, `other rules would still deny it: ${reason}`);
  }
}
