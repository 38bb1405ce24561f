/**
 * Connects the address allocator (IPAM) with the cluster. On a cluster-wide network, containers get addresses from this
 * host's slices (cluster/claims/slices.ts). The allocator knows a network by its first subnet in Docker, so this file
 * finds the network and all its subnets.
 */
import { cidrContains, ipFamily, parseCidr, UserError } from '../base/core/index.ts';
import type { Slices } from '../cluster/index.ts';
import type { IpamOptions } from '../ipam/index.ts';
import { type Network, type Networks, usedSubnets } from './endpoint/index.ts';

/** Returns the slices of the cluster-wide networks. Those of a swarm have none: its managers allocate the addresses. */
export function networkSlices(slices: Slices, networks: Networks): NonNullable<IpamOptions['slices']> {
  const networkOf = (subnet: string): Network | undefined =>
    networks
      .list()
      .find(({ isSpanned, isOfSwarm, pools }) => isSpanned && !isOfSwarm && pools.includes(subnet));
  const subnetsOf = (subnet: string): string[] => {
    const network = networkOf(subnet);
    return network === undefined ? [] : usedSubnets(network, ipFamily(subnet));
  };
  return {
    of: (subnet) => networkOf(subnet) && subnetsOf(subnet).flatMap((each) => slices.of(each)),
    extend: async (subnet, range) => {
      const id = networkOf(subnet)?.id ?? '';
      const count = (): number => subnetsOf(subnet).flatMap((each) => slices.of(each)).length;
      const before = count();
      await Promise.all(networks.onSliceRequest.emit(id));
      for (const full: string[] = []; ;) {
        for (const each of subnetsOf(subnet).filter((other) => !full.includes(other))) {
          // Another request may have claimed a slice in the meantime.
          if (count() > before || (await slices.extend(each, range))) return true;
          full.push(each);
        }
        if (ipFamily(subnet) === 6 || (await networks.onFull.emit(id, full)[0]) !== true) return false;
      }
    },
    extendTo: async (subnet, address) => {
      const found = subnetsOf(subnet).find((each) => cidrContains(parseCidr(each), address));
      if (found !== undefined) return slices.extendTo(found, address);
      throw new UserError('ADDRESS_OUTSIDE', `address ${address} is not inside the network's subnets`, {
        hint: `use one of ${subnetsOf(subnet).join(', ')}`,
      });
    },
    otherOwners: async (subnet) => {
      const owners = await Promise.all(subnetsOf(subnet).map((each) => slices.otherOwners(each)));
      return [...new Set(owners.flat())].toSorted();
    },
  };
}
