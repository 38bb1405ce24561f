/**
 * Each cluster of a mesh has address ranges for the networks that it shares. A packet for such a range must go to a
 * known container or be dropped, and must never leave by the default route as if it were for the internet.
 *
 * These helpers list the ranges for the host's routes, and for the ipcache, the BPF map that classifies addresses.
 */
import { cidrContains, ipFamily, parseCidr } from '../../../base/core/index.ts';
import { hasIpv6 } from '../../../base/kernel/index.ts';
import type { IpcacheSources } from '../policy/ipcache.ts';

export interface MeshRanges {
  /** The ranges of this cluster's mesh networks. */
  own: readonly string[];
  /** The ranges of the other clusters. `closedUntil` is set for a cluster that was disconnected. */
  foreign: readonly { cidr: string; closedUntil?: number }[];
}

type RangeSources = Pick<IpcacheSources, 'cluster' | 'external' | 'disconnected'>;

/** Returns the ranges that the host must not send to its default route. */
export function foreignRanges(mesh: MeshRanges | undefined): string[] {
  return (mesh?.foreign ?? []).map(({ cidr }) => cidr).filter((cidr) => ipFamily(cidr) === 4 || hasIpv6());
}

/** Whether an address is in the range of another cluster. */
export function isForeign(mesh: MeshRanges | undefined, address: string): boolean {
  return mesh?.foreign.some(({ cidr }) => cidrContains(parseCidr(cidr), address)) === true;
}

/**
 * Returns the ipcache's ranges with those of the mesh added.
 * - `cluster` has the ranges in which only containers are reachable. All ranges of the mesh join them.
 * - `external` has exceptions inside them that the host reaches without weir, such as its LAN. No part of the mesh is
 *   an exception, even if the host has a route to it.
 * - `disconnected` has the ranges of clusters that were disconnected.
 */
export function withMeshRanges(
  { cluster, external }: Omit<RangeSources, 'disconnected'>,
  { own, foreign }: MeshRanges = { own: [], foreign: [] },
): RangeSources {
  const ranges = [...own, ...foreign.map(({ cidr }) => cidr)];
  const isInMesh = (prefix: string): boolean =>
    ranges.some((range) => cidrContains(parseCidr(range), parseCidr(prefix)));
  return {
    cluster: [...new Set([...cluster, ...ranges])],
    external: external.filter((prefix) => !isInMesh(prefix)),
    disconnected: foreign.flatMap(({ cidr, closedUntil }) => (closedUntil === undefined ? [] : cidr)),
  };
}
