/** The ranges of floating addresses, from which services get theirs. `floatingSubsystem` holds and announces them. */
import { monotonicClock } from '../../base/core/index.ts';
import {
  AddressView,
  FloatingTable,
  type OtherHosts,
  Reports,
  ServiceAddresses,
} from '../../features/floating/index.ts';
import { Netlink } from '../../base/kernel/index.ts';
import { defineSubsystem } from '../subsystem.ts';
import { clusterSubsystem } from './cluster.ts';
import { datapathSubsystem } from './datapath.ts';
import { hostHealthSubsystem } from './host-health.ts';
import { storeSubsystem } from './store.ts';

/** Longer than a restart of an agent takes, and shorter than the lifetime that its floating addresses have left. */
const STOPPED_SECONDS = 20;

export const floatingTableSubsystem = defineSubsystem({
  name: 'ranges of floating addresses',
  needs: [storeSubsystem, clusterSubsystem, datapathSubsystem, hostHealthSubsystem],
  open: ({ store, cluster, datapath, health, log }) => {
    const netlink = Netlink.open();
    const table = new FloatingTable(store, cluster?.store);
    const hosts: OtherHosts = {
      names: () => [...(datapath.hosts.facts?.keys() ?? [])],
      isLive: (name, boot) =>
        health?.isLost(name, boot) === false && (health.of(name)?.reply?.idleSeconds ?? 0) < STOPPED_SECONDS,
      addresses: () =>
        [...(datapath.hosts.facts ?? [])].flatMap(([name, { address, addresses = [] }]) =>
          [address, ...addresses].map((each): [string, string] => [name, each]),
        ),
    };
    const reports = new Reports(hosts, monotonicClock);
    const ownAddresses = (): string[] => new AddressView(netlink).ordinary.map(({ address }) => address);
    const addresses = new ServiceAddresses({
      table,
      reports,
      hosts,
      ownAddresses,
      log: log.child('floating'),
    });
    return {
      floatingRanges: { table, reports, hosts, addresses, netlink },
      restore: () => table.load(),
      close: () => netlink.close(),
    };
  },
});
