/**
 * Starts the background tasks that keep this host in step with the other hosts of its cluster, through etcd. They
 * publish this host's addresses, containers and networks, and apply the policy and what the other hosts publish. This
 * file also provides their part of `weir status`, including "comparisons", which are checks with a repair step: for a
 * missed change of the policy, and for a full etcd.
 *
 * A task with `inputs` skips most runs while those values stay the same. A task with `isVital` makes the status a
 * failure, not a warning, if it keeps failing.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import {
  backgroundTasks,
  type Comparison,
  distantTimeout,
  type Log,
  type Subsystem,
  type Task,
  type TaskOptions,
} from '../../../base/core/index.ts';
import type { AuditLog, Environment } from '../../../base/feature/index.ts';
import type { IdentityAllocator } from '../../../base/identity/index.ts';
import {
  type EtcdMembership,
  openEtcdMembership,
  type Store,
  type Watch,
} from '../../../base/kvstore/index.ts';
import type { Cluster, ManagedCluster } from '../../../cluster/index.ts';
import type { DockerClient } from '../../../driver/index.ts';
import type { Ipam } from '../../../ipam/index.ts';
import type { Datapath } from '../../../network/datapath/index.ts';
import type {
  ConfiguredContainers,
  Endpoints,
  Networks,
  NetworkSpecs,
} from '../../../network/endpoint/index.ts';
import { addressOfNode, nodeFacts, POLICY_KEY, type PolicyRepository } from '../../../network/index.ts';
import type { ServiceCommands, ServiceRegistry } from '../../../network/service/index.ts';
import type { NetworkConfig } from '../../../network/settings.ts';
import type { ClusterContainers } from '../containers/containers.ts';
import { openDefinitions } from '../definitions/definitions.ts';
import type { Encryption } from '../encryption/encryption.ts';
import type { ClusterHosts } from '../hosts.ts';
import type { MembershipHooks } from './sources.ts';
import {
  evictionHandler,
  followEviction,
  forgetEviction,
  hasLeftByEviction,
  wasEvicted,
  withEviction,
} from './eviction.ts';
import { compareHosts } from './hosts-behind.ts';
import { openManagedCluster } from './managed.ts';
import { multiHostOptions } from './multi-host-options.ts';
import { ClusterCommands } from './commands.ts';
import { readdressing, returnTask } from './returning.ts';
import { clusterChecks } from './status.ts';

const PUBLISH_MS = 1_000;
/** Interval for retrying to apply a policy that was refused. */
const REPAIR_MS = 5_000;
const MAX_RETRY_MS = 250;
/** How long a comparison waits for etcd. If it takes longer, the line `kvstore` of the status warns. */
const ANSWER_MS = 1_000;
const FULL = 'the database of etcd is full, so the policy and other shared state cannot change';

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
  auditLog: AuditLog;
  docker: DockerClient;
  networkUsers: ConfiguredContainers;
  cluster: Cluster | undefined;
  managed: ManagedCluster;
  membershipHooks: MembershipHooks;
  containers: ClusterContainers | undefined;
  hosts: ClusterHosts | undefined;
  encryption: Encryption | undefined;
}

/** Returns the subsystem of a host in no cluster: the lines of `weir status`, and the return after an eviction. */
function openSingleHost({ supervisor, log }: Environment, parts: Sources): Subsystem {
  const status = clusterChecks(parts);
  const task = returnTask({
    store: parts.store,
    log,
    wasEvicted: () => hasLeftByEviction(parts),
    join: (request) => new ClusterCommands(parts).join(request, { isReturn: true }),
  });
  return {
    status: { ...status, kvstore: async () => withEviction(parts, await status.kvstore()) },
    ...backgroundTasks(supervisor, [task]),
  };
}

export function openClusterSync(environment: Environment, parts: Sources): Subsystem {
  const { cluster, containers, hosts, policy } = parts;
  if (cluster === undefined || containers === undefined || hosts === undefined)
    return openSingleHost(environment, parts);
  const { nodes, store } = cluster;
  const span = { ...parts, ...multiHostOptions(environment, parts, cluster), containers };
  const changes = countChanges(parts, cluster);
  const isTemporary = parts.managed.membership?.temporarySeconds !== undefined;
  const readdress = isTemporary ? readdressing(parts.docker, environment.log) : undefined;
  const definitions = openDefinitions({ ...span, changes, claimants: parts.networkUsers, readdress });
  const problems = (): string[] => [
    ...definitions.problems(),
    ...containers.announcements.problems,
    ...parts.managed.problems,
    ...nodes.obstacles(),
    ...[managed.members()?.problem ?? []].flat(),
  ];
  const tasks = backgroundTasks(environment.supervisor, syncTasks(parts, cluster, changes));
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
      compareAlarms(openEtcd, () => etcdOperator(parts.managed), store),
      compareHosts({ cluster, hosts }, policy),
    ],
    restore: () => void policy.share(store),
    serve: async () => {
      if (await wasEvicted(environment, store)) {
        await onEvicted();
        // An evicted host does not stay in a cluster that weir manages, so it starts no tasks.
        if (parts.managed.membership !== undefined) return;
      }
      await forgetEviction(parts);
      nodes.open();
      eviction = followEviction(environment, store, onEvicted);
      await managed.serve();
      publishing = [
        startPublishing(environment, parts, { changes, obstacleOf: () => managed.members()?.obstacle }),
        startConfirming(environment, cluster, parts),
      ];
      await definitions.serve();
      await tasks.serve();
    },
    close: async () => {
      eviction?.close();
      (await etcd)?.close();
      // All tasks are stopped at once, because one that waits for a lost etcd may end only after the agent has started
      // again.
      const stopped = publishing.map((task) => task.stop());
      await Promise.all([managed.close(), tasks.close(), definitions.close(), ...stopped]);
    },
  };
}

/**
 * Returns a function that counts changes: those on this host, and those that it receives from other hosts. The sum has no
 * meaning of its own: tasks only compare it with the previous one.
 */
function countChanges(parts: Sources, { nodes, claims }: Cluster): () => number {
  const { datapath, networks, services, containers, hosts } = parts;
  const local = [
    networks.onChange,
    services.onChange,
    services.onMembers,
    datapath.endpoints.onChange,
    datapath.uplinks.onRefresh,
  ];
  const shared = [nodes.onChange, claims.onChange, containers!.onUpdate, hosts!.health.onChange];
  const events = [...local, ...shared];
  return () => events.reduce((sum, { count }) => sum + count, 0);
}

function etcdOperator({ membership }: ManagedCluster): EtcdOperator {
  if (membership === undefined) return 'user';
  return membership.etcd === undefined ? 'other hosts' : 'this host';
}

/**
 * Starts the task that publishes this host. It runs at once when a network changes, so that other hosts do not choose the
 * same subnet. `obstacleOf` returns why this host cannot become a member of etcd.
 */
function startPublishing(
  { supervisor }: Environment,
  parts: Sources,
  { changes, obstacleOf }: { changes: () => number; obstacleOf: () => string | undefined },
): Task {
  const run = (): Promise<void> => {
    const obstacle = obstacleOf();
    return parts.cluster!.nodes.publish({
      ...nodeFacts(parts),
      ...(parts.managed.membership?.temporarySeconds !== undefined && { isTemporary: true, canStore: false }),
      ...(obstacle && { obstacle, canStore: false }),
    });
  };
  const task = supervisor.start({
    name: 'publish this host in the cluster',
    inputs: () => [changes(), obstacleOf()],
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
  const task = supervisor.start({ name: 'confirm changes of the cluster', run, maxRetryMs: MAX_RETRY_MS });
  confirmations.onReport.add(() => task.wake());
  const report = (): void => confirmations.report({ policy: policy.revision });
  policy.onChange.add(report);
  report();
  return task;
}

/** Returns the tasks that keep this host and the shared store in step. */
function syncTasks(parts: Sources, { nodes }: Cluster, changes: () => number): TaskOptions[] {
  const { policy } = parts;
  const [containers, hosts] = [parts.containers!, parts.hosts!];
  const retry = { everyMs: PUBLISH_MS, maxRetryMs: MAX_RETRY_MS };
  const repair = { everyMs: REPAIR_MS, maxRetryMs: MAX_RETRY_MS };
  const vital = { isVital: true };
  const publishAddresses = async (): Promise<void> => {
    await nodes.requireUnique(addressOfNode(parts));
    await hosts.publish();
  };
  // While a host has no agent, its backends expire after some time, so the task must run even without a change.
  const isAnyAbsent = (): boolean => [...hosts.peers.keys()].some((name) => !nodes.isPresent(name));
  return [
    {
      ...retry,
      name: 'publish the addresses of this host',
      inputs: () => [nodes.onChange.count, ...hosts.inputs()],
      run: publishAddresses,
    },
    {
      ...retry,
      name: 'publish containers in the cluster',
      inputs: () => (containers.isPending ? undefined : [changes()]),
      run: () => containers.keepPublished(),
    },
    { ...retry, ...vital, name: 'connect containers of other hosts', run: () => containers.retry() },
    {
      ...retry,
      name: 'update the backends on other hosts',
      inputs: () => (isAnyAbsent() ? undefined : [changes()]),
      run: () => containers.retryBackends(),
    },
    { ...repair, name: 'apply the policy of the cluster', run: () => policy.repair() },
    {
      ...repair,
      ...vital,
      name: 'update the routes to other hosts',
      run: () => parts.datapath.hosts.update(),
    },
  ];
}

// Compares this host with etcd: the revision of the policy, and the alarms of its members.

/** Who runs etcd: this host among others, only other hosts of the cluster, or the user. */
export type EtcdOperator = 'this host' | 'other hosts' | 'user';

/** Resolves to undefined if `answer` rejects or is late. */
function answerOrUndefined<T>(answer: Promise<T>, roundTripMs?: number): Promise<T | undefined> {
  return Promise.race([
    answer.catch(() => undefined),
    sleep(distantTimeout(ANSWER_MS, roundTripMs), undefined, { ref: false }),
  ]);
}

/** Finds a change of the policy that the watch has not delivered, and applies it. */
export function comparePolicy(
  policy: PolicyRepository,
  store: Pick<Store, 'revisionOf' | 'roundTripMs'>,
): Comparison {
  return {
    name: 'the policy with that of the cluster',
    differences: async () => {
      const stored = await answerOrUndefined(store.revisionOf(POLICY_KEY), store.roundTripMs);
      if (stored === undefined || (await policy.hasFollowed(stored))) return [];
      return [
        `this host enforces revision ${policy.revision} of the policy, not the one in etcd (its revision ${stored}): remove the cause in the line \`policy\``,
      ];
    },
    repair: () => policy.catchUp(),
  };
}

/**
 * Returns the check for etcd's alarms, such as NOSPACE for a full database. etcd refuses writes while it has one. On a
 * host that runs a member, the `repair` of the check frees space in a full database.
 */
export function compareAlarms(
  open: () => Promise<Pick<EtcdMembership, 'alarms' | 'reclaim'>>,
  operator: () => EtcdOperator,
  store: Pick<Store, 'roundTripMs'> = {},
): Comparison {
  /** The revision at which the database was found full. */
  let full: number | undefined;
  return {
    name: 'the alarms of etcd',
    differences: async () => {
      const alarms = await answerOrUndefined((await open()).alarms(), store.roundTripMs);
      if (alarms === undefined) return [];
      const revision = full ?? alarms.revision;
      full = alarms.names.includes('NOSPACE') ? revision : undefined;
      return alarms.names.map((name) =>
        name === 'NOSPACE' ? `${FULL}: ${spaceRemedy(operator(), revision)}` : otherAlarm(name, operator()),
      );
    },
    repair: async () => {
      if (full !== undefined && operator() === 'this host') await (await open()).reclaim();
    },
  };
}

function spaceRemedy(operator: EtcdOperator, revision: number): string {
  if (operator === 'user')
    return `run \`etcdctl compact --physical ${revision}; etcdctl defrag --cluster --command-timeout 2m && etcdctl alarm disarm\`, and start etcd with --auto-compaction-retention 1h`;
  return operator === 'this host'
    ? 'weir deletes its history; free the disks of the hosts with etcd if that fails'
    : 'run `weir status` on a host with etcd, which deletes its history';
}

function otherAlarm(name: string, operator: EtcdOperator): string {
  const remedy =
    operator === 'user'
      ? 'restore its damaged member with the tools of etcd'
      : 'run `weir cluster backup FILE` here, `weir cluster leave --force` on all hosts, and `weir cluster restore FILE` here';
  return `etcd has the alarm ${name}, and refuses changes: ${remedy}`;
}
