/** Usage of the datapath's maps. */
import { SIZABLE } from '../bpf/index.ts';
import type { SizableMap } from '../bpf/index.ts';
import type { Datapath } from './datapath.ts';

export interface MapUsage {
  name: SizableMap;
  used: number;
  size: number;
}

/** Counts the entries of each map. Takes about 30 ms for a full connection tracking map. */
export function mapUsageOf({ object }: Pick<Datapath, 'object'>): MapUsage[] {
  return SIZABLE.map((name) => {
    const { map } = object.maps[name];
    const keys = map.keys();
    let used = 0;
    while (keys.next().done !== true) used += 1;
    return { name, used, size: map.maxEntries };
  });
}
