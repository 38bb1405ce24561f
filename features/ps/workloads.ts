/**
 * Joins what Docker and weir know about the running containers of this host. Docker also knows those on its bridges and
 * on the host's network, and weir also knows those of other runtimes.
 */
import { findOwner, Groups, ownerReference } from '../../base/core/index.ts';
import type { ConnectedContainer, Privileges } from '../../driver/index.ts';
import type { EndpointView } from '../../network/endpoint/index.ts';

/** A running container. */
export interface Workload extends ConnectedContainer {
  /** Its interfaces to which rules apply. */
  endpoints: readonly EndpointView[];
  /** Undefined if they are not known. */
  privileges: Privileges | undefined;
  /** For a guest, the owner's name, or the start of its ID if it does not run. */
  owner?: string;
  guests: Workload[];
}

/** Returns one item for each container, sorted by name. */
export function joinWorkloads(
  ofDocker: readonly ConnectedContainer[],
  endpoints: readonly EndpointView[],
  privilegesOf: (id: string) => Privileges | undefined,
): Workload[] {
  const byContainer = new Groups<string, EndpointView>();
  for (const each of endpoints)
    if (each.containerId !== '' && each.state !== 'disconnecting') byContainer.add(each.containerId, each);
  const listed = new Map(ofDocker.map((each) => [each.id, each]));
  const all = [...new Set([...listed.keys(), ...byContainer.keys()])].map((id): Workload => {
    const [container, own] = [listed.get(id), byContainer.get(id)];
    const privileges = container && privilegesOf(id);
    return { ...(container ?? ofEndpoints(own)), endpoints: own, privileges, guests: [] };
  });
  for (const each of all) if (ownerReference(each.networkMode) !== undefined) linkToOwner(each, all);
  return all.toSorted((a, b) => (a.name < b.name ? -1 : 1));
}

function ofEndpoints(endpoints: readonly EndpointView[]): ConnectedContainer {
  const { containerId: id, containerName: name } = endpoints[0]!;
  const networks = endpoints.map(({ networkId, network }) => ({ id: networkId, name: network }));
  return { id, name, labels: {}, networkMode: '', networks, mounts: [], ports: [] };
}

/** Follows a chain of guests to its end. The steps are limited, because renamed containers can form a cycle. */
function linkToOwner(guest: Workload, all: readonly Workload[]): void {
  let owner: Workload | undefined = guest;
  for (let steps = 0; steps < all.length; steps++) {
    const reference: string | undefined = ownerReference(owner?.networkMode ?? '');
    if (reference === undefined) break;
    owner = findOwner(all, reference);
    guest.owner = owner?.name ?? reference.slice(0, 12);
  }
  owner?.guests.push(guest);
}
