/**
 * Chooses the IP address at which the other hosts of a cluster reach this one. A host may have several addresses, and
 * may lose the one with which it joined the cluster, so there is an order of preference.
 */
import type { Membership } from '../cluster/index.ts';
import type { Datapath } from './datapath/index.ts';

export interface AddressSources {
  /**
   * The settings. `joined` has the address and the network interface (`card`) with which this host has joined a cluster
   * that weir manages.
   */
  config: { nodeAddress: string | undefined; joined?: Pick<Membership, 'address' | 'card'> };
  datapath: Pick<Datapath, 'uplinks'>;
}

/** Whether `address` is one of this host's addresses. */
export function hasAddress(
  { datapath: { uplinks } }: Pick<AddressSources, 'datapath'>,
  address: string,
): boolean {
  const isMainUplinkAddress = uplinks.current.some(({ ipv4, ipv6 }) => address === ipv4 || address === ipv6);
  return isMainUplinkAddress || uplinks.addresses().includes(address);
}

/**
 * Returns the setting `node-address` if it is set, or else the address with which this host has joined its cluster, if
 * the host still has it. Otherwise returns the address of an uplink, preferably of the one with which it joined.
 * Returns undefined if there is none.
 */
export function addressOfNode(sources: AddressSources): string | undefined {
  const { nodeAddress, joined } = sources.config;
  if (nodeAddress !== undefined) return nodeAddress;
  if (joined !== undefined && hasAddress(sources, joined.address)) return joined.address;
  const { current } = sources.datapath.uplinks;
  const uplink = current.find(({ name }) => name === joined?.card) ?? current[0];
  return uplink?.ipv4 ?? uplink?.ipv6;
}
