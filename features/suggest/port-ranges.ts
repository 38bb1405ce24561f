/** Finds the ranges among a container's published ports. Docker lists each port of `-p 21000-21010` by itself. */
import type { api } from '../../base/core/index.ts';
import { splitItem } from '../../policy/index.ts';
import type { Entry } from './patterns.ts';

/** This many ports stand for their range. */
export const MIN_PORTS = 3;
/** Fewer published ports in a row, such as 8080 to 8083, usually serve different things. */
const MIN_RANGE = 6;

export interface PortRange {
  first: number;
  last: number;
  /** In lower case, as in an entry. */
  protocol: string;
}

/** Returns the rows of consecutive numbers, of the host's ports or of the container's, in ascending order. */
export function portRanges(ports: readonly api.ContainerPort[], side: 'hostPort' | 'port'): PortRange[] {
  const ranges: PortRange[] = [];
  for (const [protocol, group] of Map.groupBy(ports, (each) => each.protocol.toLowerCase())) {
    for (const port of new Set(group.map((each) => each[side]).toSorted((a, b) => a - b))) {
      const previous = ranges.at(-1);
      if (previous?.protocol === protocol && previous.last === port - 1) previous.last = port;
      else ranges.push({ first: port, last: port, protocol });
    }
  }
  return ranges;
}

/**
 * Returns the wider entry for each ingress entry of a container whose peer has used several ports of one published range,
 * as in passive FTP.
 */
export function findRanges(
  entries: readonly string[],
  ports: readonly api.ContainerPort[],
): Map<string, Required<Entry>> {
  const ranges = portRanges(ports, 'port').filter(({ first, last }) => last - first + 1 >= MIN_RANGE);
  const rangeEntry = (entry: string): string | undefined => {
    const { peer, port, protocol } = splitItem(entry);
    const range = ranges.find(
      (each) => each.protocol === protocol && each.first <= Number(port) && Number(port) <= each.last,
    );
    // A container as the client would need the range in its own rules too.
    return range && !/[@=]/.test(peer) ? `${peer}:${range.first}-${range.last}/${protocol}` : undefined;
  };
  const wider = new Map<string, Required<Entry>>();
  for (const [text, group] of Map.groupBy(new Set(ranges.length === 0 ? [] : entries), rangeEntry))
    if (text !== undefined && group.length >= MIN_PORTS)
      for (const entry of group)
        wider.set(entry, { text, reason: `${group.length} ports of this published range were used` });
  return wider;
}
