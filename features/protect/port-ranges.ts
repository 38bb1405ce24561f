/** Finds the ranges among a container's published ports. Docker lists each port of `-p 21000-21010` by itself. */
import type { api } from '../../base/core/index.ts';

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
