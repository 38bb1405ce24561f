/** Finds the backends of a Service's port in its EndpointSlices, and chooses those that take new connections. */
import { ipFamily } from '../../../base/core/index.ts';
import type { Backend } from '../../../network/datapath/index.ts';
import { type Addresses, type Place, specialAddressKind } from './addresses.ts';
import type { EndpointSlice, Service, ServicePort, SliceEndpoint } from './kinds.ts';

export interface BackendSources {
  /** Undefined on a host that is no node. */
  nodeName: string | undefined;
  addresses: Addresses;
  hasContainer: (address: string) => boolean;
}

export interface Candidate extends SliceEndpoint {
  port: number;
  place: Place;
  /** Whether it runs on this host. */
  isLocal: boolean;
}

/** Returns each backend once, in the order of their addresses. Leaves out those that `listRefusals` names. */
export function listCandidates(
  { service, slices }: { service: Service; slices: readonly EndpointSlice[] },
  { name, protocol }: ServicePort,
  sources: BackendSources,
): Candidate[] {
  const families = service.clusterIps.map(ipFamily);
  const found = new Map<string, Candidate>();
  for (const { ports, endpoints } of slices) {
    const port = ports.find((each) => each.name === name && each.protocol === protocol)?.port;
    if (port === undefined) continue;
    for (const endpoint of endpoints) {
      const key = `${endpoint.address} ${port}`;
      if (!families.includes(ipFamily(endpoint.address)) || specialAddressKind(endpoint.address)) continue;
      if (endpointRank(endpoint) > endpointRank(found.get(key)))
        found.set(key, toCandidate(endpoint, port, sources));
    }
  }
  return [...found].toSorted(([a], [b]) => (a < b ? -1 : 1)).map(([, candidate]) => candidate);
}

/** Returns a sentence for each endpoint that cannot be a backend. */
export function listRefusals(slices: readonly EndpointSlice[]): string[] {
  return slices.flatMap(({ endpoints }) =>
    endpoints.flatMap(({ address }) => {
      const kind = specialAddressKind(address);
      return kind === undefined ? [] : `endpoint ${address} is left out: it is ${kind}`;
    }),
  );
}

/** Returns those that are ready, or else those that still serve while they terminate. Each family counts by itself. */
export function serving(candidates: readonly Candidate[]): Candidate[] {
  const ready = new Set(candidates.flatMap(({ address, state }) => (state ? [] : ipFamily(address))));
  return candidates.filter(
    ({ address, state }) => state === undefined || (state === 'terminating' && !ready.has(ipFamily(address))),
  );
}

export function localCandidates(candidates: readonly Candidate[]): Candidate[] {
  return candidates.filter(({ isLocal }) => isLocal);
}

/** Every host that serves a Service accepts relayed clients for its own backends. */
export function toBackend({ address, port, place, isLocal }: Candidate): Backend {
  const isRemote = place === 'container' && !isLocal;
  return { address, port, weight: 1, ...(isRemote && { isRemote, acceptsRelay: true }) };
}

/** An endpoint is in two slices while it moves between them. The better state counts. */
function endpointRank(endpoint: SliceEndpoint | undefined): number {
  return endpoint === undefined ? -1 : ['unready', 'terminating', undefined].indexOf(endpoint.state);
}

function toCandidate(endpoint: SliceEndpoint, port: number, sources: BackendSources): Candidate {
  const { address, node } = endpoint;
  const place = sources.addresses.placeOf(address);
  const isHere =
    node === undefined ? place === 'container' && sources.hasContainer(address) : node === sources.nodeName;
  return { ...endpoint, port, place, isLocal: place === 'host' || isHere };
}
