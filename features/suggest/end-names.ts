/** Looks up containers and DNS names in the state of this host. */
import { cachedForBatch, type SeenConnection, type WithNames } from '../../observe/index.ts';
import { isPeerName } from '../../policy/index.ts';
import type { LearnedName } from '../names/index.ts';
import type { ConnectionSources } from './ends.ts';
import { findFilters } from './filters.ts';
import { isOpened } from './requests.ts';
import type { NameSources } from './sources.ts';

export function endNameSources({ datapath, learnedNames, connections }: NameSources): ConnectionSources {
  return {
    endpoints: () => datapath.endpoints.list(),
    remote: (address) => datapath.overlay.list().get(address),
    nameOf: (address, container) =>
      datapath.enforcement.namesOf(address).find((name) => learnedNames.has({ container, name, address })) ??
      connections.resolved.namesOf(container, address)[0],
    filtersOf: (flow, distance) => findFilters(datapath, flow, distance),
  };
}

export function namesNow({ learnedNames, connections }: Omit<NameSources, 'datapath'>): WithNames {
  return withAllNames([...learnedNames.all(), ...connections.resolved.all()]);
}

/**
 * Returns a connection for each name that its container has resolved to the address: sites often share one. Containers
 * choose these names, so only plain DNS names count. Without any, the peer stays the address. Requests
 * are only for their server name or host, and a connection says nothing about a peer whose TLS rules open.
 */
export function withAllNames(learned: readonly Omit<LearnedName, 'expires'>[]): WithNames {
  const names = new Map<string, Set<string>>();
  for (const { container, address, name } of learned) {
    const key = `${container} ${address}`;
    names.set(key, (names.get(key) ?? new Set<string>()).add(name));
  }
  // each of the hundreds of sites at one address asks for all their names
  const isPlain = cachedForBatch(isPeerName);
  const peersOf = ({ peer, resolved, host = '', serverName = host }: SeenConnection): string[] => {
    if (resolved === undefined) return [peer];
    const { container, address, isHost, name = '' } = resolved;
    const found = [...(names.get(`${container} ${address}`) ?? [name])].filter(isPlain);
    // a name does not allow the address of a host, only the query for it
    if (isHost || found.length === 0) return [peer, ...found];
    return found.includes(serverName) ? [serverName] : found;
  };
  return (seen) => {
    if (seen.resolved === undefined && seen.tlsFilters === undefined) return [seen];
    const { tlsFilters = [], resolved: _resolved, ...each } = seen;
    const { isUnnamed: _isUnnamed, ...named } = each;
    return peersOf(seen).flatMap((peer) => {
      if (isOpened(tlsFilters, peer)) return [];
      return peer === each.peer ? each : { ...named, peer, address: each.peer };
    });
  };
}
