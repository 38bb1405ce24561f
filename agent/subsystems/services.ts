/** The registry of services. `enforcementSubsystem` writes them to the datapath. */
import type { Checks } from '../../base/core/index.ts';
import { ServiceCommands, ServiceRegistry, servicesStatus } from '../../network/service/index.ts';
import { hasSubnets } from '../../features/span/index.ts';
import { defineSubsystem } from '../subsystem.ts';
import { clusterSubsystem } from './cluster.ts';
import { datapathSubsystem } from './datapath.ts';
import { floatingTableSubsystem } from './floating-table.ts';
import { networksSubsystem } from './networks.ts';
import { storeSubsystem } from './store.ts';

export const servicesSubsystem = defineSubsystem({
  name: 'services',
  needs: [storeSubsystem, clusterSubsystem, networksSubsystem, datapathSubsystem, floatingTableSubsystem],
  open: ({ log, store, cluster, networks, ipam, addressEvents, datapath, floatingRanges }) => {
    const addresses = {
      reserve: (subnet: string, service: string) => ipam.reserveService(subnet, service),
      release: (address: string) => ipam.releaseService(address),
    };
    const { balancer, names } = datapath;
    const services = new ServiceRegistry({
      records: store,
      networks,
      addresses,
      balancer,
      names,
      floating: floatingRanges.addresses,
      ...(cluster && { hasSubnets: (id) => hasSubnets({ cluster, networks }, id) }),
      log: log.child('service'),
    });
    networks.onChange.add(() => services.networksChanged());
    addressEvents.onFull.add((subnet) => services.reclaim(subnet));
    datapath.services.onWanted.add((port, protocol) => services.releasePort(port, protocol));
    const serviceCommands = new ServiceCommands(services, networks);
    const status: Checks = { services: () => servicesStatus(services, datapath) };
    return { services, serviceCommands, status, restore: () => services.load() };
  },
});
