/**
 * Some properties of a container change how the BPF programs treat its packets. This file turns them into the flag bits
 * that table.ts writes to the map entry of each endpoint. "The world" means all addresses outside weir's networks and
 * hosts.
 */
import { EndpointFlag } from '../../../bpf/index.ts';
import type { Owner } from './endpoint.ts';

/**
 * Returns the flags of an endpoint's map entry that depend on its container, the `owner`:
 *
 * - NO_WORLD: all its networks are `--internal`, so it has no connections with the world.
 * - MULTIHOMED: it is on several networks, so its UDP replies are given the source address that the client sent to.
 * - REJECTS: packets that its egress policy denies get a TCP reset or an ICMP error.
 * - POD: it is a pod of Kubernetes, so weir leaves all names but those below "weir" to the cluster's DNS server.
 * - NO_RESOLVER: its runtime puts no DNS server into the container, so the agent answers queries to the gateway's address.
 *   A pod has `lacksResolver` too, but does not get this flag, because it uses the cluster's DNS server.
 * - AUDIT: denials of its policy are logged, but not enforced.
 * - ROUTED: its connections to the world keep its address, instead of being masqueraded.
 */
export function ownerFlags(owner: Owner): number {
  const { noWorld, audit, isRouted, isMultihomed, rejectsDenied, lacksResolver, isPod } = owner;
  return (
    (noWorld ? EndpointFlag.ENDPOINT_NO_WORLD : 0) |
    (isMultihomed === true ? EndpointFlag.ENDPOINT_MULTIHOMED : 0) |
    (rejectsDenied === true ? EndpointFlag.ENDPOINT_REJECTS : 0) |
    (isPod === true ? EndpointFlag.ENDPOINT_POD : 0) |
    (lacksResolver === true && isPod !== true ? EndpointFlag.ENDPOINT_NO_RESOLVER : 0) |
    (audit === true ? EndpointFlag.ENDPOINT_AUDIT : 0) |
    (isRouted === true ? EndpointFlag.ENDPOINT_ROUTED : 0)
  );
}
