/**
 * Defines four small subsystems, which are parts that the agent starts and stops: the DNS names that BPF programs
 * answer, the checksum guard, the redirect to the L7 proxies, and the traffic counters.
 *
 * Each is built on the datapath, but only some features use it, and the forwarding of packets does not depend on it. So
 * they are separate from `datapathSubsystem`, and a feature lists those that it uses in its `needs`.
 */
import { defineSubsystem } from '../../base/feature/index.ts';
import { ChecksumGuard, NameMap, RequestRedirect, Traffic } from '../datapath/index.ts';
import { datapathSubsystem } from './datapath.ts';

/** The DNS names of services and containers, for which the programs answer queries. */
export const nameMapSubsystem = defineSubsystem({
  name: 'map of names',
  needs: [datapathSubsystem],
  open: ({ datapath }) => {
    const nameMap = new NameMap(datapath.object.maps.name);
    datapath.problems.watch('update the names of services and containers', () => nameMap.problem);
    return { nameMap };
  },
});

/** The device that completes the checksums of containers with egress rules, so that a checksum cannot overwrite an address. */
export const checksumGuardSubsystem = defineSubsystem({
  name: 'checksum guard',
  needs: [datapathSubsystem],
  open: ({ datapath }) => ({ checksumGuard: new ChecksumGuard(datapath.object, datapath.netlink) }),
});

/** The network namespace of the L7 proxies, and the device that leads there. */
export const redirectSubsystem = defineSubsystem({
  name: 'redirect to the proxies',
  needs: [datapathSubsystem],
  open: ({ datapath }) => {
    const redirect = new RequestRedirect(datapath.object, datapath.netlink);
    for (const { onRemoving } of [datapath, datapath.overlay])
      onRemoving.add((addresses) => addresses.forEach((address) => redirect.endConnectionsOf(address)));
    const restore = (): void => {
      datapath.repairs.add({
        name: 'repair the device to the proxies',
        differences: () => redirect.faults(),
        repair: () => redirect.repair(),
        followsHost: true,
      });
    };
    return { redirect, restore, close: () => redirect.close() };
  },
});

/** The bytes and connections that the programs count for each client and server. */
export const trafficSubsystem = defineSubsystem({
  name: 'counts of traffic',
  needs: [datapathSubsystem],
  open: ({ datapath }) => ({ traffic: new Traffic(datapath.object) }),
});
