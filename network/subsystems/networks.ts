/**
 * The subsystem that loads weir's networks and opens the address allocator (IPAM), which gives subnets to networks and
 * addresses to containers. In a cluster, hosts share the subnet of a cluster-wide network, and each allocates from its
 * own blocks of addresses, called slices (cluster/claims/slices.ts).
 */
import { Listeners, monotonicClock } from '../../base/core/index.ts';
import { defineSubsystem, storeSubsystem } from '../../base/feature/index.ts';
import { Netlink, runsOfProgram } from '../../base/kernel/index.ts';
import { clusterSubsystem, meshSettingsSubsystem } from '../../cluster/feature.ts';
import { type Cluster, MeshPrefixes } from '../../cluster/index.ts';
import { type ClaimsSource, type Ipam, type IpamOptions, ipamStatus } from '../../ipam/index.ts';
import { DockerSettings } from '../datapath/index.ts';
import { asksForMesh, ExpectedNetworks, Networks, requireMeshSubnets } from '../endpoint/index.ts';
import { findMeshOverlap, type OverlapSources } from '../mesh-overlap.ts';
import { poolUse } from '../pool-use.ts';
import { clusterRanges, dockerPools, hostRoutes, openIpam } from '../prefixes.ts';
import { networkSettings } from '../settings.ts';
import { networkSlices } from '../shared-subnets.ts';

/**
 * Lets the address allocator ask questions of subsystems that are opened after it, and so cannot be passed to it. These
 * add listeners here. The result of the first listener is used.
 */
export class AddressEvents {
  /**
   * Called when Docker requests an address. A listener finds out which container it is for, and which addresses other
   * containers have.
   */
  readonly onRequest = new Listeners<Parameters<ClaimsSource>, ReturnType<ClaimsSource>>();
  /** Called when a subnet is full. A listener resolves to whether it has released an address. */
  readonly onFull = new Listeners<[subnet: string], Promise<boolean>>();
  /** Called before Docker releases a pool. A listener resolves to whether another runtime needs it. */
  readonly onRelease = new Listeners<[subnet: string], Promise<boolean>>();
  /** Called when a subnet is requested by its size. A listener resolves to the major version of dockerd. */
  readonly onSizedSubnet = new Listeners<[], Promise<number>>();
}

export const networksSubsystem = defineSubsystem({
  name: 'networks',
  needs: [storeSubsystem, networkSettings, clusterSubsystem, meshSettingsSubsystem],
  open: async ({ config, settings, log, store, cluster, meshSettings }) => {
    const dockerd = new DockerSettings();
    const addressEvents = new AddressEvents();
    const networks = new Networks({ records: store, now: () => monotonicClock.now() });
    await networks.load();
    const meshPrefixes = new MeshPrefixes({ settings: meshSettings, local: store });
    await meshPrefixes.load();
    const expectedNetworks = new ExpectedNetworks(monotonicClock, () => meshPrefixes.own.length > 0);
    const netlink = Netlink.open();
    try {
      const ipam = await openIpam({
        store,
        clusters: clusterRanges(config),
        dockerPools: () => dockerPools(dockerd.current(), settings),
        networkSubnets: () => networks.list().flatMap(({ pools }) => pools),
        hostRoutes: () => hostRoutes(netlink),
        log: log.child('ipam'),
        claims: async (subnet, container) => addressEvents.onRequest.emit(subnet, container)[0],
        reclaim: async (subnet) => addressEvents.onFull.emit(subnet)[0] ?? false,
        isNeeded: async (subnet) => addressEvents.onRelease.emit(subnet)[0] ?? false,
        dockerVersion: async () => addressEvents.onSizedSubnet.emit()[0] ?? 0,
        mesh: meshPrefixes,
        useOfPool: () => poolUse(expectedNetworks, () => runsOfProgram('docker').map(({ args }) => args)),
        ...(cluster && clusterOptions(cluster, networks)),
      });
      checkMeshSubnets(networks, ipam, meshPrefixes);
      const overlapSources = (): OverlapSources => ({
        config,
        networks: networks.list(),
        elsewhere: subnetsElsewhere(cluster),
        routes: ipam.hostRoutes(),
      });
      /** Names what a range overlaps on this host, other than the ranges of the mesh. */
      const meshOverlap = (range: string): string | undefined => findMeshOverlap(range, overlapSources());
      return {
        networks,
        expectedNetworks,
        meshPrefixes,
        meshOverlap,
        overlapSources,
        ipam,
        dockerd,
        addressEvents,
        status: { ipam: () => ipamStatus(ipam) },
        close: () => netlink.close(),
      };
    } catch (error) {
      netlink.close();
      throw error;
    }
  },
});

/**
 * Checks the subnets of each new network against the mesh range. Copies of other hosts' networks are skipped: their
 * creator has checked them, and this host may not know the range yet.
 */
function checkMeshSubnets(networks: Networks, ipam: Ipam, prefixes: MeshPrefixes): void {
  networks.onRequest.add((request) => {
    if (networks.onCopyCheck.emit(request).includes(true)) return;
    requireMeshSubnets(
      { pools: request.pools, isMesh: asksForMesh(request.options) },
      { ranges: prefixes.own, isAutomatic: (subnet) => ipam.isAutomatic(subnet) },
    );
  });
}

function subnetsElsewhere(cluster: Cluster | undefined): string[] {
  return cluster?.nodes.others().flatMap(({ subnets }) => subnets) ?? [];
}

/** Returns IPAM's options for a cluster. */
function clusterOptions(cluster: Cluster, networks: Networks): Partial<IpamOptions> {
  return {
    slices: networkSlices(cluster.slices, networks),
    subnetClaims: cluster.subnets,
    elsewhere: () => subnetsElsewhere(cluster),
  };
}
