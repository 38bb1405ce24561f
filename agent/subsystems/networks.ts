/** Docker networks that use weir, with their subnets and addresses. */
import { monotonicClock } from '../../base/index.ts';
import { Networks } from '../../endpoint/index.ts';
import type { Ipam } from '../../ipam/index.ts';
import { Netlink } from '../../kernel/index.ts';
import type { Parts } from '../parts.ts';
import type { Environment, Subsystem } from '../subsystem.ts';
import type { Cluster } from '../cluster/cluster.ts';
import { clusterRanges, hostRoutes, openIpam } from '../cluster/prefixes.ts';

export async function openNetworks(
  { config, log }: Environment,
  { store, cluster }: Pick<Parts, 'store' | 'cluster'>,
): Promise<Subsystem & { networks: Networks; ipam: Ipam }> {
  const networks = new Networks({ records: store, now: () => monotonicClock.now() });
  await networks.load();
  const netlink = Netlink.open();
  try {
    const ipam = await openIpam({
      store,
      clusters: clusterRanges(config),
      hostRoutes: () => hostRoutes(netlink),
      legacySubnets: networks.legacySubnets(),
      log: log.child('ipam'),
    });
    if (cluster !== undefined) shareSubnets(cluster, { networks, ipam });
    return { networks, ipam, close: () => netlink.close() };
  } catch (error) {
    netlink.close();
    throw error;
  }
}

/**
 * On networks that span several hosts, containers get addresses of this host's slices. The managers of a swarm allocate those
 * of its networks.
 */
function shareSubnets(
  { nodes, slices }: Cluster,
  { networks, ipam }: Pick<Parts, 'networks' | 'ipam'>,
): void {
  const hasSlices = (subnet: string): boolean =>
    networks
      .list()
      .some(
        ({ isSpanned, isOfSwarm, pools }) =>
          isSpanned === true && isOfSwarm !== true && pools.includes(subnet),
      );
  ipam.slices = {
    of: (subnet) => (hasSlices(subnet) ? slices.of(subnet) : undefined),
    extend: (subnet, range) => slices.extend(subnet, range),
    extendTo: (subnet, address) => slices.extendTo(subnet, address),
    otherOwners: (subnet) => slices.otherOwners(subnet),
  };
  ipam.elsewhere = () => nodes.others().flatMap(({ subnets }) => subnets);
}
