/** Docker networks that use weir, with their subnets and addresses. */
import { monotonicClock } from '../../base/index.ts';
import type { Subsystem } from '../../base/index.ts';
import { withinMs } from '../../driver/index.ts';
import { Networks } from '../../endpoint/index.ts';
import type { Ipam, IpamOptions } from '../../ipam/index.ts';
import { ipamStatus } from '../../ipam/index.ts';
import { Netlink } from '../../kernel/index.ts';
import type { Parts } from '../parts.ts';
import type { Environment } from '../subsystem.ts';
import type { Cluster } from '../../cluster/index.ts';
import { clusterRanges, hostRoutes, openIpam } from '../cluster/prefixes.ts';

const VERSION_MS = 5_000;

type IpamSources = Pick<IpamOptions, 'claims' | 'dockerVersion' | 'reclaim'>;

/** Returns what IPAM asks Docker and the services. `later` returns these parts, which are opened after it. */
export function ipamSources(later: () => Pick<Parts, 'claimants' | 'docker' | 'services'>): IpamSources {
  return {
    claims: (subnet, containerName) => later().claimants.find(subnet, containerName),
    dockerVersion: () => withinMs(VERSION_MS, (signal) => later().docker.majorVersion(signal)),
    reclaim: (subnet) => later().services.reclaim(subnet),
  };
}

export async function openNetworks(
  { config, log }: Environment,
  { store, cluster }: Pick<Parts, 'store' | 'cluster'>,
  sources: IpamSources = {},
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
      ...sources,
      ...(cluster && sharedSubnets(cluster, networks)),
    });
    return { networks, ipam, status: { ipam: () => ipamStatus(ipam) }, close: () => netlink.close() };
  } catch (error) {
    netlink.close();
    throw error;
  }
}

/**
 * On networks that span several hosts, containers get addresses of this host's slices. The managers of a swarm allocate those
 * of its networks.
 */
function sharedSubnets(
  { nodes, slices }: Cluster,
  networks: Networks,
): Pick<IpamOptions, 'slices' | 'elsewhere'> {
  const hasSlices = (subnet: string): boolean =>
    networks
      .list()
      .some(
        ({ isSpanned, isOfSwarm, pools }) =>
          isSpanned === true && isOfSwarm !== true && pools.includes(subnet),
      );
  return {
    slices: {
      of: (subnet) => (hasSlices(subnet) ? slices.of(subnet) : undefined),
      extend: (subnet, range) => slices.extend(subnet, range),
      extendTo: (subnet, address) => slices.extendTo(subnet, address),
      otherOwners: (subnet) => slices.otherOwners(subnet),
    },
    elsewhere: () => nodes.others().flatMap(({ subnets }) => subnets),
  };
}
