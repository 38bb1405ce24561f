/** Watches the other hosts of the cluster, and publishes this one: its addresses, containers and networks. */
import {
  backgroundTasks,
  type Log,
  type Subsystem,
  type Task,
  type TaskOptions,
} from '../../../base/core/index.ts';
import type { Environment } from '../../../base/feature/index.ts';
import type { IdentityAllocator } from '../../../base/identity/index.ts';
import {
  type EtcdMembership,
  openEtcdMembership,
  type Store,
  type Watch,
} from '../../../base/kvstore/index.ts';
import type { Cluster, ManagedCluster } from '../../../cluster/index.ts';
import type { Ipam } from '../../../ipam/index.ts';
import type { Datapath } from '../../../network/datapath/index.ts';
import type {
  ConfiguredContainers,
  Endpoints,
  Networks,
  NetworkSpecs,
} from '../../../network/endpoint/index.ts';
import { addressOfNode, nodeFacts, type PolicyRepository } from '../../../network/index.ts';
import type { ServiceCommands, ServiceRegistry } from '../../../network/service/index.ts';
import type { NetworkConfig } from '../../../network/settings.ts';
import type { ClusterContainers } from '../containers/containers.ts';
import { openDefinitions } from '../definitions/definitions.ts';
import type { Encryption } from '../encryption/encryption.ts';
import type { ClusterHosts } from '../hosts.ts';
import type { MembershipHooks } from './commands.ts';
import { compareAlarms, comparePolicy, type EtcdOperator } from './comparisons.ts';
import { evictionHandler, followEviction, forgetEviction, wasEvicted, withEviction } from './eviction.ts';
import { openManagedCluster } from './managed.ts';
import { spanOptions } from './span-options.ts';
import { clusterChecks } from './status.ts';

const PUBLISH_MS = 1_000;
/** Interval for retrying to apply a policy that was refused. */
const REPAIR_MS = 5_000;
const MAX_RETRY_MS = 250;

interface Sources {
  config: NetworkConfig;
  log: Log;
  restart?: () => void;
  store: Store;
  identities: IdentityAllocator;
  ipam: Ipam;
  datapath: Datapath;
  policy: PolicyRepository;
  networks: Networks;
  services: ServiceRegistry;
  serviceCommands: ServiceCommands;
  endpoints: Endpoints;
  networkSpecs: NetworkSpecs;
  networkUsers: ConfiguredContainers;
  cluster: Cluster | undefined;
  managed: ManagedCluster;
  membershipHooks: MembershipHooks;
  containers: ClusterContainers | undefined;
  hosts: ClusterHosts | undefined;
  encryption: Encryption | undefined;
}

export function openClusterSync(environment: Environment, parts: Sources): Subsystem {
  const { cluster, containers, hosts, policy } = parts;
  if (cluster === undefined || containers === undefined || hosts === undefined) {
    const status = clusterChecks(parts);
    return { status: { ...status, kvstore: async () => withEviction(parts, await status.kvstore()) } };
  }
  const { nodes, store } = cluster;
  const span = { ...parts, ...spanOptions(environment, parts, cluster), containers };
  const definitions = openDefinitions({ ...span, claimants: parts.networkUsers });
  const problems = (): string[] => [
    ...definitions.problems(),
    ...containers.announcements.problems,
    ...parts.managed.problems,
    ...nodes.obstacles(),
    ...[managed.members()?.problem ?? []].flat(),
  ];
  const tasks = backgroundTasks(environment.supervisor, syncTasks(parts, cluster));
  const onEvicted = evictionHandler(environment, parts, cluster);
  const managed = openManagedCluster(environment, parts, { cluster, onEvicted });
  let eviction: Watch | undefined;
  let publishing: Task[] = [];
  let etcd: Promise<EtcdMembership> | undefined;
  const openEtcd = (): Promise<EtcdMembership> => (etcd ??= openEtcdMembership(cluster.access));
  return {
    status: clusterChecks(parts, problems),
    comparisons: [
      parts.managed.comparison,
      comparePolicy(policy, store),
      compareAlarms(openEtcd, () => etcdOperator(parts.managed)),
    ],
    restore: () => void policy.share(store),
    serve: async () => {
      if (await wasEvicted(environment, store)) {
        await onEvicted();
        if (parts.managed.membership !== undefined) return;
      }
      await forgetEviction(parts);
      nodes.open();
      eviction = followEviction(environment, store, onEvicted);
      await managed.serve();
      publishing = [
        startPublishing(environment, parts, () => managed.members()?.obstacle),
        startConfirming(environment, cluster, parts),
      ];
      await definitions.serve();
      await tasks.serve();
    },
    close: async () => {
      eviction?.close();
      (await etcd)?.close();
      // all at once: a task that waits for a lost etcd may end only after the agent has started again
      const stopped = publishing.map((task) => task.stop());
      await Promise.all([managed.close(), tasks.close(), definitions.close(), ...stopped]);
    },
  };
}

function etcdOperator({ membership }: ManagedCluster): EtcdOperator {
  if (membership === undefined) return 'user';
  return membership.etcd === undefined ? 'other hosts' : 'this host';
}

/** Publishes this host. Others have to know a new subnet at once, or they choose the same one. */
function startPublishing(
  { supervisor }: Environment,
  parts: Sources,
  obstacleOf: () => string | undefined,
): Task {
  const run = (): Promise<void> => {
    const obstacle = obstacleOf();
    return parts.cluster!.nodes.publish({
      ...nodeFacts(parts),
      ...(obstacle && { obstacle, canStore: false }),
    });
  };
  const task = supervisor.start({
    name: 'publish this host in the cluster',
    run,
    everyMs: PUBLISH_MS,
    maxRetryMs: MAX_RETRY_MS,
  });
  parts.networks.onChange.add(() => task.wake());
  return task;
}

/** Publishes which changes are in force on this host, as soon as they are. */
function startConfirming(
  { supervisor }: Environment,
  { confirmations, nodes }: Cluster,
  parts: Sources,
): Task {
  const { policy } = parts;
  const run = async (signal: AbortSignal): Promise<void> => {
    await nodes.requireUnique(addressOfNode(parts));
    await confirmations.publish(signal);
  };
  const task = supervisor.start({
    name: 'confirm changes of the cluster',
    run,
    everyMs: PUBLISH_MS,
    maxRetryMs: MAX_RETRY_MS,
  });
  confirmations.onReport.add(() => task.wake());
  const report = (): void => confirmations.report({ policy: policy.revision });
  policy.onChange.add(report);
  report();
  return task;
}

/** Returns the tasks that keep this host and the shared store in step. */
function syncTasks(parts: Sources, { nodes }: Cluster): TaskOptions[] {
  const { policy } = parts;
  const [containers, hosts] = [parts.containers!, parts.hosts!];
  const retry = { everyMs: PUBLISH_MS, maxRetryMs: MAX_RETRY_MS };
  const repair = { everyMs: REPAIR_MS, maxRetryMs: MAX_RETRY_MS };
  const vital = { isVital: true };
  const publishAddresses = async (): Promise<void> => {
    await nodes.requireUnique(addressOfNode(parts));
    await hosts.publish();
  };
  return [
    { ...retry, name: 'publish the addresses of this host', run: publishAddresses },
    { ...retry, name: 'publish containers in the cluster', run: () => containers.keepPublished() },
    { ...retry, ...vital, name: 'connect containers of other hosts', run: () => containers.retry() },
    { ...retry, name: 'update the backends on other hosts', run: () => containers.retryBackends() },
    { ...repair, name: 'apply the policy of the cluster', run: () => policy.repair() },
    {
      ...repair,
      ...vital,
      name: 'update the routes to other hosts',
      run: () => parts.datapath.hosts.update(),
    },
  ];
}
