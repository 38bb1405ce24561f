/** Usage of the datapath's maps. */
import { SIZABLE } from '../../bpf/index.ts';
import type { SizableMap } from '../../bpf/index.ts';
import type { Datapath } from './datapath.ts';

export interface MapUsage {
  name: SizableMap;
  used: number;
  size: number;
}

/** A map with more entries takes too long to count for each request. */
const MANY = 16_384;

/** Counts the entries of each map. For maps with many connections, it returns the count of the last sweep. */
export function measureMaps({ object, conntrack }: Pick<Datapath, 'object' | 'conntrack'>): MapUsage[] {
  return SIZABLE.map((name) => {
    const { map } = object.maps[name];
    const swept = conntrack.counts.get(map.name) ?? 0;
    return { name, used: swept > MANY ? swept : map.count(), size: map.maxEntries };
  });
}
