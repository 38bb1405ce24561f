/** Finds what a range of a mesh overlaps on this host. */
import { type Cidr, cidrsOverlap, parseCidr } from '../base/core/index.ts';
import type { MeshPrefixes } from '../cluster/index.ts';
import type { Network } from './endpoint/index.ts';
import type { NetworkConfig } from './settings.ts';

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
  // a VPN replaces the default route with two halves
  for (const { text, length } of routes) if (length > 1) prefixes.push([text, `route ${text} of this host`]);
  const wanted = parseCidr(range);
  return prefixes.find(([cidr]) => cidrsOverlap(parseCidr(cidr), wanted))?.[1];
}

/** Describes the overlaps of ranges that are in use. The cluster's own networks belong into its own range. */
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
