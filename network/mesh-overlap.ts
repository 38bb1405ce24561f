/**
 * Checks that an address range of a mesh is not used for something else on this host, because one address cannot lead
 * to two places. Each cluster of a mesh has address ranges for its mesh networks, and the others route these ranges to
 * it.
 *
 * A range is compared with the settings `cluster-cidr` and `cluster-cidr6`, with the subnets of networks on this host
 * and on the cluster's other hosts, and with this host's routes.
 */
import { type Cidr, cidrsOverlap, parseCidr } from '../base/core/index.ts';
import type { MeshPrefixes } from '../cluster/index.ts';
import type { Network } from './endpoint/index.ts';
import type { NetworkConfig } from './settings.ts';

const OF_THIS_HOST = ' of this host';

export interface OverlapSources {
  config: Pick<NetworkConfig, 'clusterCidr' | 'clusterCidr6'>;
  networks: readonly Pick<Network, 'id' | 'name' | 'pools'>[];
  /** Subnets of the networks of other hosts. */
  elsewhere: readonly string[];
  routes: readonly Cidr[];
}

/** Returns the first thing that overlaps a range, such as "subnet 10.221.3.0/24 of network shop". */
export function findMeshOverlap(
  range: string,
  { config, networks, elsewhere, routes }: OverlapSources,
): string | undefined {
  const prefixes: [cidr: string, text: string][] = [
    [config.clusterCidr, `cluster-cidr ${config.clusterCidr}`],
    [config.clusterCidr6, `cluster-cidr6 ${config.clusterCidr6}`],
  ];
  for (const { id, name = id.slice(0, 12), pools } of networks)
    for (const pool of pools) prefixes.push([pool, `subnet ${pool} of network ${name}`]);
  for (const subnet of elsewhere) prefixes.push([subnet, `subnet ${subnet} of another host`]);
  // Routes of length 0 and 1 are default routes: a VPN replaces the default route with its two halves.
  for (const { text, length } of routes)
    if (length > 1) prefixes.push([text, `route ${text}${OF_THIS_HOST}`]);
  const wanted = parseCidr(range);
  return prefixes.find(([cidr]) => cidrsOverlap(parseCidr(cidr), wanted))?.[1];
}

/**
 * Removes " of this host" from a result of `findMeshOverlap`. Another host may show the text, in a message that already
 * starts with this host's name: "on HOST, the range … overlaps route 10.8.0.0/24".
 */
export function overlapWithoutHost(overlap: string): string {
  return overlap.endsWith(OF_THIS_HOST) ? overlap.slice(0, -OF_THIS_HOST.length) : overlap;
}

/**
 * Returns warnings for `weir status` about overlaps that have appeared after a range was checked and accepted, such as
 * with the route of a VPN that started later. `own` has this cluster's ranges, and `foreign` those of the others.
 *
 * Networks are not compared with `own`, because the subnets of mesh networks belong there. The range of a disconnected
 * cluster is skipped. Only such a range has `closedUntil`, the time until which it stays blocked.
 */
export function laterOverlaps(
  { own, foreign }: Pick<MeshPrefixes, 'own' | 'foreign'>,
  sources: OverlapSources,
): string[] {
  const describe = (range: string, owner: string, found: string | undefined): string[] =>
    found === undefined
      ? []
      : [`range ${range} of ${owner} overlaps ${found}: remove that, or give it other addresses`];
  const withoutNetworks = { ...sources, networks: [], elsewhere: [] };
  return [
    ...own.flatMap((range) => describe(range, 'this cluster', findMeshOverlap(range, withoutNetworks))),
    ...foreign
      .filter(({ closedUntil }) => closedUntil === undefined)
      .flatMap(({ cidr, cluster }) => describe(cidr, `cluster ${cluster}`, findMeshOverlap(cidr, sources))),
  ];
}
