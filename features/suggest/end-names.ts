/**
 * Translates addresses to names for `weir policy suggest`, which proposes rules from recorded connections. A connection
 * has only addresses, but a useful rule names its peer as `db` or `api.example.com`.
 *
 * `endNameSources` gives ends.ts the lookups for that: the containers, and the DNS answers that each has received.
 * `withAllNames` handles an address for which a container has resolved several names. weir cannot tell which of them a
 * connection has used, so each name gets a copy of the connection.
 */
import { cachedForBatch, type SeenConnection, type WithNames } from '../../observe/index.ts';
import { isPeerName, type TlsFilter } from '../../policy/index.ts';
import type { LearnedName } from '../names/index.ts';
import type { ConnectionSources } from './ends.ts';
import { findFilters } from './filters.ts';
import { isIntercepted } from './requests.ts';
import type { NameSources } from './sources.ts';

export function endNameSources({ datapath, connections }: NameSources): ConnectionSources {
  return {
    endpoints: () => datapath.endpoints.list(),
    remote: (address) => datapath.overlay.list().get(address),
    isOwnAddress: (address) =>
      datapath.endpoints.hasAddress(address) || !datapath.enforcement.named.isExternal(address),
    isLocalAddress: (address) =>
      datapath.endpoints.hasAddress(address) || datapath.ipcache.sources.host.includes(address),
    nameOf: (address, container) =>
      datapath.enforcement.named.namesOf(address, container)[0] ??
      connections.resolved.namesOf(container, address)[0],
    filtersOf: (flow, distance) => findFilters(datapath, flow, distance),
  };
}

/** Returns `withAllNames` for the DNS answers that this host knows now. */
export function namesNow({ learnedNames, connections }: Omit<NameSources, 'datapath'>): WithNames {
  return withAllNames([...learnedNames.all(), ...connections.resolved.all()]);
}

/**
 * Returns a function that copies a recorded connection once for each name that its container has resolved to the peer's
 * address. `learned` are the DNS answers.
 *
 * Containers choose these names, so only plain DNS names are used; without any, the peer stays the address. A request
 * gets only the name in its TLS server name or Host header. A connection to a name whose TLS the proxy intercepts is
 * omitted, because only its requests show what was allowed.
 */
export function withAllNames(learned: readonly Omit<LearnedName, 'expires'>[]): WithNames {
  const names = new Map<string, Set<string>>();
  for (const { container, address, name } of learned) {
    const key = `${container} ${address}`;
    names.set(key, (names.get(key) ?? new Set<string>()).add(name));
  }
  // The checks are cached, because each of hundreds of connections to one address checks all its names.
  const isPlain = cachedForBatch(isPeerName);
  const interceptedBy = cachedForBatch((filter: TlsFilter) =>
    cachedForBatch((peer: string) => isIntercepted([filter], peer)),
  );
  const peersOf = ({ peer, resolved, host = '', serverName = host }: SeenConnection): string[] => {
    if (resolved === undefined) return [peer];
    const { container, address, isHost, name = '' } = resolved;
    const known = names.get(`${container} ${address}`) ?? new Set<string>();
    // The connection keeps its own name, also after newer names of the address have evicted it.
    const found = (known.has(name) ? [...known] : [...known, name]).filter(isPlain);
    // A rule on a name does not allow a host's address, only the query for it, so the host stays a peer too.
    if (isHost || found.length === 0) return [peer, ...found];
    return found.includes(serverName) ? [serverName] : found;
  };
  return (seen) => {
    if (seen.resolved === undefined && seen.tlsFilters === undefined) return [seen];
    const { tlsFilters = [], resolved: _resolved, ...each } = seen;
    return peersOf(seen).flatMap((peer) => {
      if (tlsFilters.some((filter) => interceptedBy(filter)(peer))) return [];
      return peer === each.peer ? each : { ...each, peer, address: each.peer };
    });
  };
}
