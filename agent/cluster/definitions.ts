/** Background tasks that compare the networks and services of this host with those of the cluster. */
import type { Task } from '../../base/index.ts';
import type { Parts } from '../parts.ts';
import type { Environment, Subsystem } from '../subsystem.ts';
import { addressOfNode } from '../views/node.ts';
import { claimAddresses, claimInAdvance, confirmClaims, releaseUnused } from './claims.ts';
import type { Cluster } from './cluster.ts';
import type { ClusterContainers } from './containers.ts';
import { ClusterNetworks } from './networks.ts';
import { ClusterServices } from './services.ts';

const INTERVALS = { everyMs: 1_000, maxRetryMs: 250 };

export function openDefinitions(
  environment: Environment,
  parts: Parts,
  { cluster, containers }: { cluster: Cluster; containers: ClusterContainers },
): Required<Pick<Subsystem, 'serve' | 'close'>> & { problems: () => string[] } {
  const { networks, docker, identities, ipam, store: local, services, serviceCommands: commands } = parts;
  const { slices, store: shared } = cluster;
  const common = { shared, local, log: environment.log.child('cluster') };
  const sharedNetworks: ClusterNetworks = new ClusterNetworks({
    ...{ ...common, networks, docker: docker.networkSpecs },
    isUsedElsewhere: (network) => containers.on(network).length > 0,
    confirm: async () => {
      // without confirmed claims, a copy of another host publishes no containers
      await cluster.nodes.requireUnique(addressOfNode(parts));
      return confirmClaims(environment, cluster);
    },
    claim: async () => {
      const conflicts = await claimAddresses({ containers, slices, networks, services });
      await claimInAdvance(cluster, { identities, ipam }, sharedNetworks.list());
      await releaseUnused(cluster, { ipam }, sharedNetworks.list());
      return conflicts;
    },
    release: (subnet) => slices.release(subnet),
    onRemoved: (network, isEverywhere) => sharedServices.remove(network, isEverywhere),
  });
  const sharedServices = new ClusterServices({
    ...common,
    services,
    commands,
    networks: () =>
      sharedNetworks.list().filter(({ subnets }) => subnets.every((subnet) => slices.of(subnet).length > 0)),
  });
  const kinds = Object.entries({ networks: sharedNetworks, services: sharedServices });
  const tasks = new Map<string, Task>();
  // with its first container, a host gets addresses for the services of a network
  containers.beforeStart.push(() => sharedServices.compare());
  services.onChange.add(() => {
    tasks.get('services')?.wake();
    containers.publishSoon();
  });
  networks.onChange.add(() => tasks.get('networks')?.wake());
  return {
    problems: () => kinds.flatMap(([, { problems }]) => problems),
    serve: async () => {
      for (const [kind, objects] of kinds) {
        await objects.open(() => tasks.get(kind)?.wake());
        const name = `compare ${kind} with the cluster`;
        tasks.set(kind, environment.supervisor.start({ ...INTERVALS, name, run: () => objects.compare() }));
      }
    },
    close: async () => {
      for (const [, objects] of kinds) objects.close();
      await Promise.all([...tasks.values()].map((task) => task.stop()));
    },
  };
}
