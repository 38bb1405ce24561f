/** Widens learned lines to the published ranges of ports that they stand for. features/suggest learns all other wider entries. */
import type { api } from '../../base/core/index.ts';
import { findRanges, MIN_PORTS } from '../suggest/index.ts';
import { listedSelector } from './gaps.ts';
import { includes, type Line, listKey } from './protection.ts';

/** Replaces the ingress lines of one peer for several ports of a published range by one for that range. */
export function withRanges(lines: readonly Line[], containers: readonly api.ListedContainer[]): Line[] {
  const servers = containers.filter(({ ports }) => ports.length > 0);
  return [...Map.groupBy(lines, listKey).values()].flatMap((list) => {
    const { selector, direction } = list[0]!;
    if (direction === 'egress' || list.length < MIN_PORTS) return list;
    const ports = servers.flatMap((each) => (includes(selector, listedSelector(each)) ? each.ports : []));
    const ranges = findRanges(
      list.map(({ entry }) => entry),
      ports,
    );
    const widened = list.map((line): Line => {
      const range = ranges.get(line.entry);
      return range === undefined ? line : { ...line, entry: range.text, reason: range.reason };
    });
    return [...new Map(widened.map((line) => [line.entry, line])).values()];
  });
}
