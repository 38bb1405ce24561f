/**
 * The part of the agent that runs services. ../service/ has their logic. This file connects it to the store, to the
 * address allocator for virtual addresses, and to the BPF maps that balance connections and answer DNS names. It also
 * provides `weir service create`, `update` and `delete` to the API, and the line `services` of `weir status`.
 */
import { ipFamily } from '../../base/core/index.ts';
import { BugError, type Checks } from '../../base/core/index.ts';
import { defineSubsystem, storeSubsystem } from '../../base/feature/index.ts';
import { clusterSubsystem } from '../../cluster/feature.ts';
import type { Cluster } from '../../cluster/index.ts';
import type { Networks } from '../endpoint/index.ts';
import { extensionsSubsystem } from '../extensions.ts';
import {
  type FloatingAddresses,
  ServiceCommands,
  ServiceRegistry,
  servicesStatus,
} from '../service/index.ts';
import { nameMapSubsystem } from './datapath-parts.ts';
import { datapathSubsystem } from './datapath.ts';
import { networksSubsystem } from './networks.ts';

/** The fallback for an agent without the feature of floating addresses, which can move between hosts. */
const NO_FLOATING: FloatingAddresses = {
  find: () => undefined,
  check: () => {
    throw new BugError('the agent has no floating addresses');
  },
  assign: async () => {},
  isOfOtherHost: () => false,
};

/** The registry of services. `enforcementSubsystem` writes them to the datapath. */
export const servicesSubsystem = defineSubsystem({
  name: 'services',
  needs: [
    storeSubsystem,
    clusterSubsystem,
    networksSubsystem,
    datapathSubsystem,
    nameMapSubsystem,
    extensionsSubsystem,
  ],
  open: ({ log, store, cluster, networks, ipam, addressEvents, datapath, nameMap, extensions }) => {
    const addresses = {
      reserve: (subnet: string, service: string) => ipam.reserveService(subnet, service),
      release: (address: string) => ipam.releaseService(address),
    };
    const services = new ServiceRegistry({
      records: store,
      networks,
      addresses,
      balancer: datapath.balancer,
      names: nameMap,
      floating: extensions.floatingAddresses.value ?? NO_FLOATING,
      ...(cluster && { hasSubnets: (id) => hasSubnets({ cluster, networks }, id) }),
      log: log.child('service'),
    });
    networks.onChange.add(() => services.networksChanged());
    addressEvents.onFull.add((subnet) => services.reclaim(subnet));
    datapath.ports.onWanted.add((port, protocol) => services.releasePort(port, protocol));
    const serviceCommands = new ServiceCommands(services, networks);
    const status: Checks = { services: () => servicesStatus(services, datapath) };
    return { services, serviceCommands, status, restore: () => services.load() };
  },
});

/** Whether this host has addresses of each family of a network. Only on a cluster-wide network can it have none. */
function hasSubnets(
  { cluster, networks }: { cluster: Cluster; networks: Networks },
  networkId: string,
): boolean {
  const { isSpanned, isOfSwarm, pools = [] } = networks.find(networkId) ?? {};
  const families = pools.filter((subnet) => cluster.slices.of(subnet).length > 0).map(ipFamily);
  return !isSpanned || isOfSwarm === true || pools.every((subnet) => families.includes(ipFamily(subnet)));
}
