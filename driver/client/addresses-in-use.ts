/**
 * Extracts all subnets and addresses that Docker uses on this host from its API's descriptions of networks. If a
 * container or network is removed while the agent is down, weir's address management (IPAM) misses the release. It
 * compares its allocations with this list to find and free such leaks (lost-addresses.ts).
 */
import { parseCidr, tryAddress } from '../../base/core/index.ts';

/** The fields with addresses in the responses to GET /networks and /networks/ID. */
export interface NetworkAddresses {
  Scope?: string;
  IPAM?: { Config?: AddressConfig[] | null };
  Containers?: Record<string, { IPv4Address?: string; IPv6Address?: string }> | null;
}

interface AddressConfig {
  Subnet?: string;
  Gateway?: string;
  AuxiliaryAddresses?: Record<string, string> | null;
}

export interface AddressesInUse {
  subnets: string[];
  addresses: string[];
}

function configured({ IPAM }: NetworkAddresses): AddressConfig[] {
  return IPAM?.Config ?? [];
}

/**
 * Returns whether the network exists on this host. Every host of a swarm lists all swarm networks. Those without a
 * local task have no `Containers` field instead of an empty one.
 */
function isLocal({ Scope, Containers }: NetworkAddresses): boolean {
  return Scope !== 'swarm' || (Containers ?? null) !== null;
}

/** Returns every address that a network's configuration or container contains, even if it may not be in use. */
export function addressesInUse(listed: NetworkAddresses[]): AddressesInUse {
  const networks = listed.filter(isLocal);
  const configs = networks.flatMap(configured);
  const containers = networks.flatMap((network) => Object.values(network.Containers ?? {}));
  const addresses = [
    ...configs.flatMap(({ Gateway, AuxiliaryAddresses }) => [
      Gateway,
      ...Object.values(AuxiliaryAddresses ?? {}),
    ]),
    ...containers.flatMap(({ IPv4Address, IPv6Address }) => [IPv4Address, IPv6Address]),
  ];
  return {
    subnets: configs.flatMap(({ Subnet }) => (Subnet ? [parseCidr(Subnet).text] : [])),
    addresses: addresses.flatMap((text) => tryAddress(text?.split('/')[0] ?? '') ?? []),
  };
}
