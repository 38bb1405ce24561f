/**
 * Finds the backends for one port of a Kubernetes Service in its EndpointSlices, and chooses those that take new
 * connections. A "candidate" is any endpoint that could be a backend. The ready ones are used, or, if there are none,
 * the terminating ones that still serve. plan.ts gives the result to the load balancer.
 */
import { ipFamily } from '../../../base/core/index.ts';
import type { Backend } from '../../../network/datapath/index.ts';
import { type Addresses, type AddressLocation, specialAddressKind } from './addresses.ts';
import type { EndpointSlice, Service, ServicePort, SliceEndpoint } from './kinds.ts';

export interface BackendSources {
  /** The name of this node; undefined on a host that is not a node. */
  nodeName: string | undefined;
  addresses: Addresses;
  hasContainer: (address: string) => boolean;
}

/** An endpoint of an EndpointSlice that can be a backend of one port, whether it is ready or not. */
export interface Candidate extends SliceEndpoint {
  port: number;
  location: AddressLocation;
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

/**
 * Returns the ready backends of each address family. If a family has none, returns its terminating ones that still
 * serve.
 */
export function serving(candidates: readonly Candidate[]): Candidate[] {
  // A ready endpoint has no `state`.
  const ready = new Set(candidates.flatMap(({ address, state }) => (state ? [] : ipFamily(address))));
  return candidates.filter(
    ({ address, state }) => state === undefined || (state === 'terminating' && !ready.has(ipFamily(address))),
  );
}

export function localCandidates(candidates: readonly Candidate[]): Candidate[] {
  return candidates.filter(({ isLocal }) => isLocal);
}

/**
 * Converts a candidate to a backend. One on another host has `acceptsRelay`: every host that serves the Service accepts
 * the outside clients that this host forwards to it.
 */
export function toBackend({ address, port, location, isLocal }: Candidate): Backend {
  const isRemote = location === 'container' && !isLocal;
  return { address, port, weight: 1, ...(isRemote && { isRemote, acceptsRelay: true }) };
}

/** Ranks an endpoint by its state. It is in two slices while it moves between them, and the better state counts. */
function endpointRank(endpoint: SliceEndpoint | undefined): number {
  return endpoint === undefined ? -1 : ['unready', 'terminating', undefined].indexOf(endpoint.state);
}

function toCandidate(endpoint: SliceEndpoint, port: number, sources: BackendSources): Candidate {
  const { address, node } = endpoint;
  const location = sources.addresses.locationOf(address);
  // An endpoint that names no node is local if a container of this host has its address.
  const isHere =
    node === undefined
      ? location === 'container' && sources.hasContainer(address)
      : node === sources.nodeName;
  return { ...endpoint, port, location, isLocal: location === 'host' || isHere };
}
