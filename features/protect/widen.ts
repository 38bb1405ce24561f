/**
 * Widens learned lines as little as keeps an application working. What it has used stands for more in three cases: numbered
 * names of one domain, as at a CDN; several ports of a published range, as in passive FTP; and the mail servers that it
 * has found by MX records. Each wider line has its reason, which the plan shows.
 */
import type { api } from '../../base/core/index.ts';
import { isPeerName, splitItem } from '../../policy/index.ts';
import { matchesOtherOwners } from '../secrets/index.ts';
import { listedSelector } from './gaps.ts';
import { type PortRange, portRanges } from './port-ranges.ts';
import { includes, type Line, listKey, selectorName } from './protection.ts';

/** This many names or ports stand for their kind. */
const MIN_SEEN = 3;
/** Fewer published ports in a row, such as 8080 to 8083, usually serve different things. */
const MIN_RANGE = 6;
/** Matches the domains of storage services and clouds, where anyone can get a name, but which are no public suffix. */
const SHARED =
  /(^|[.-])(s3|r2|b2|oss|cos|blob|buckets?|objects?|\w*storage\w*|\w*spaces|amazonaws|googleapis|backblazeb2|wasabisys)([.-]|$)/;
/** Allows the lookup of every name, and SMTP at the public addresses in the answers. */
export const ANY_MAIL_SERVER = '*:25/tcp';

export interface Pattern {
  text: string;
  reason: string;
  /** Whether strangers can get a name that it matches. The plan then only offers it. */
  isShared: boolean;
}

/** Returns the patterns for the numbered names among these, by name. */
export function findPatterns(names: Iterable<string>): Map<string, Pattern> {
  const numbered = [...new Set(names)].filter((name) => /^[^.]*\d[^.]*\./.test(name) && isPeerName(name));
  const patterns = new Map<string, Pattern>();
  for (const [text, group] of Map.groupBy(numbered, (name) => name.replace(/^[^.]*/, '*'))) {
    if (group.length < MIN_SEEN || !text.slice(2).includes('.')) continue;
    const reason = `it has used ${group.length} names such as ${group.toSorted()[0]}`;
    const pattern = { text, reason, isShared: matchesOtherOwners(text) || SHARED.test(text) };
    for (const name of group) patterns.set(name, pattern);
  }
  return patterns;
}

/** Returns a line with the pattern of its name, if that has one. A shared pattern is added to `offers` instead. */
export function withPattern(
  line: Line,
  patterns: ReadonlyMap<string, Pattern> | undefined,
  offers: Set<string>,
): Line {
  const { peer } = splitItem(line.entry);
  const pattern = line.direction === 'egress' ? patterns?.get(peer) : undefined;
  if (pattern === undefined) return line;
  const [entry, name] = [line.entry.replace(peer, pattern.text), selectorName(line.selector)];
  if (!pattern.isShared) return { ...line, entry, reason: pattern.reason };
  offers.add(
    `${name}: ${pattern.reason}, but strangers can get such a name too; to allow them all, run \`weir protect ${name} --add '${entry}'\``,
  );
  return line;
}

/** Replaces the ingress lines of one peer for several ports of a published range by one for that range. */
export function withRanges(lines: readonly Line[], containers: readonly api.ListedContainer[]): Line[] {
  const servers = containers.flatMap((each) =>
    portRanges(each.ports, 'port')
      .filter(({ first, last }) => last - first + 1 >= MIN_RANGE)
      .map((range) => ({ ...range, labels: listedSelector(each) })),
  );
  const rangeEntry = ({ selector, direction, entry }: Line): string | undefined => {
    const { peer, port = '', protocol } = splitItem(entry);
    const isInside = (range: PortRange): boolean =>
      range.protocol === protocol && range.first <= Number(port) && Number(port) <= range.last;
    const range =
      direction === 'ingress' && servers.find((each) => isInside(each) && includes(selector, each.labels));
    // A container as the client would need the range in its own rules too.
    return range && !/[@=]/.test(peer) ? `${peer}:${range.first}-${range.last}/${protocol}` : undefined;
  };
  if (servers.length === 0) return [...lines];
  const groups = Map.groupBy(lines, (line) => `${listKey(line)} ${rangeEntry(line) ?? line.entry}`);
  return [...groups.values()].flatMap((group) => {
    const [entry, count] = [rangeEntry(group[0]!), new Set(group.map((line) => line.entry)).size];
    if (entry === undefined || count < MIN_SEEN) return group;
    return { ...group[0]!, entry, reason: `${count} ports of this published range were used` };
  });
}
