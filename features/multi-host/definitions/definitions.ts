/**
 * A cluster-wide network, or a service on one, that the user defines on any host must appear on all hosts. This file
 * starts the two background tasks that compare this host's networks and services with those in the cluster's etcd, and
 * wakes them after a change. networks.ts and services.ts do the comparing. The task for networks also keeps this host's
 * "claims" up to date: the addresses and identity numbers that are reserved for it (claims.ts).
 */
import type { Subsystem, Task } from '../../../base/core/index.ts';
import type { IdentityAllocator } from '../../../base/identity/index.ts';
import type { SubnetClaims } from '../../../cluster/index.ts';
import type {
  ConfiguredContainers,
  Endpoints,
  Networks,
  NetworkSpecs,
} from '../../../network/endpoint/index.ts';
import type { ServiceCommands } from '../../../network/service/index.ts';
import type { ClusterContainers } from '../containers/containers.ts';
import type { MultiHostOptions } from '../options.ts';
import { claimAddresses, claimInAdvance, confirmClaims, releaseUnused } from './claims.ts';
import { hostsUsing, NetworkUsers } from './network-users.ts';
import { ClusterNetworks, type ClusterNetworksOptions } from './networks.ts';
import { ClusterServices } from './services.ts';
import { NetworkSubnets } from './subnets.ts';

const INTERVALS = { everyMs: 1_000, maxRetryMs: 250 };

interface Options extends MultiHostOptions {
  containers: ClusterContainers;
  identities: IdentityAllocator;
  serviceCommands: ServiceCommands;
  networkSpecs: NetworkSpecs;
  endpoints: Endpoints;
  /** The containers of this host, also stopped ones. A network that one of them uses is not removed. */
  claimants?: ConfiguredContainers;
  /** Gives a new address to a container whose address another host has. Default: only the status reports it. */
  readdress?: ((container: string) => void) | undefined;
  /** Counts the changes of this host and of the cluster. */
  changes: () => number;
}

/** Whether this host has got the cluster's networks since the agent's start, or has found that it cannot. */
export function hasClusterNetworks(networks: Networks): boolean {
  return networks.onClusterCheck.emit().includes(true);
}

export function openDefinitions(
  options: Options,
): Required<Pick<Subsystem, 'serve' | 'close'>> & { problems: () => string[] } {
  const { cluster, containers, networks, services, serviceCommands: commands } = options;
  const { store: shared } = cluster;
  const common = { shared, local: options.store, log: options.log };
  const users = new NetworkUsers(cluster.claims, options.datapath, options.claimants);
  const sharedNetworks = openNetworks(options, users, (...removed) => sharedServices.remove(...removed));
  const sharedServices: ClusterServices = new ClusterServices({
    ...common,
    services,
    commands,
    networks: () => sharedNetworks.list(),
  });
  // Each row has a name, the object that compares, and a function whose result changes when a comparison is due.
  const kinds = [
    ['networks', sharedNetworks, () => users.configured()],
    [
      'services',
      sharedServices,
      () =>
        sharedNetworks
          .list()
          .map(({ id }) => id)
          .join(),
    ],
  ] as const;
  const tasks = new Map<string, Task>();
  containers.beforeStart.push(() => sharedServices.compare());
  services.onChange.add(() => {
    tasks.get('services')?.wake();
    containers.publishSoon();
  });
  networks.onChange.add(() => tasks.get('networks')?.wake());
  options.claimants?.onRemoved.add(() => tasks.get('networks')?.wake());
  return {
    problems: () => kinds.flatMap(([, { problems }]) => problems),
    serve: async () => {
      for (const [kind, objects, input] of kinds) {
        await objects.open(() => tasks.get(kind)?.wake());
        const name = `compare ${kind} with the cluster`;
        // Most runs are skipped while the inputs stay the same. With undefined, none is, so problems are retried.
        const isDue = (): boolean =>
          objects.problems.length > 0 || (kind === 'networks' && sharedNetworks.isWaiting);
        const inputs = () => (isDue() ? undefined : [options.changes(), input()]);
        tasks.set(
          kind,
          options.supervisor.start({ ...INTERVALS, name, inputs, run: () => objects.compare() }),
        );
      }
    },
    close: async () => {
      for (const [, objects] of kinds) objects.close();
      await Promise.all([...tasks.values()].map((task) => task.stop()));
    },
  };
}

function openNetworks(
  options: Options,
  users: NetworkUsers,
  onRemoved: ClusterNetworksOptions['onRemoved'],
): ClusterNetworks {
  const { cluster, containers, networks, identities, ipam, services, log } = options;
  const { slices, store: shared } = cluster;
  const subnets = new NetworkSubnets({ ...options, shared, nodes: cluster.nodes });
  const sharedNetworks: ClusterNetworks = new ClusterNetworks({
    shared,
    local: options.store,
    log,
    networks,
    docker: options.networkSpecs,
    subnets,
    creations: cluster.subnets,
    onRemoved,
    usersOf: async (network) => {
      // This host's claims are updated first. So if several hosts remove a network at the same time, the last one sees no
      // user.
      await users.update(sharedNetworks.list());
      return hostsUsing({ claims: cluster.claims, containers }, network);
    },
    isUsedHere: (network) => users.isUsedHere(network),
    confirm: async () => {
      // This check comes first: a cloned host must not confirm the claims, so that it publishes no containers.
      await cluster.nodes.requireUnique(options.address());
      return confirmClaims(options, cluster);
    },
    claim: async () => {
      await users.update(sharedNetworks.list());
      const conflicts = await claimAddresses({
        containers,
        slices,
        networks,
        services,
        readdress: options.readdress,
      });
      await claimInAdvance(cluster, { identities, ipam }, sharedNetworks);
      await releaseUnused(cluster, { ipam }, sharedNetworks.list());
      await services.assignAddresses();
      return conflicts;
    },
    release: (subnet) => slices.release(subnet),
  });
  answerRequests(networks, sharedNetworks, subnets, cluster.subnets);
  return sharedNetworks;
}

/** Adds the listeners with which the creation of a network and the choice of an address consult the cluster. */
export function answerRequests(
  networks: Networks,
  shared: ClusterNetworks,
  subnets: NetworkSubnets,
  claims: SubnetClaims,
): void {
  networks.onRequest.add((request) => void (shared.isCopy(request) || claims.noteNetwork()));
  networks.onCopyCheck.add((request) => shared.isCopy(request));
  networks.onSpanRequest.add((request) => shared.check(request));
  networks.onClusterCheck.add(() => shared.hasNetworks);
  networks.onSliceRequest.add((id) => shared.settled(id));
  networks.onFull.add((id, full) => subnets.grow(id, full));
}
