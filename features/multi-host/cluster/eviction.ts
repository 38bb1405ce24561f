/**
 * Reacts when the user has removed this host from the cluster, with `weir cluster evict` on another host
 * (evict-host.ts). The cluster has then released the addresses that were reserved ("claimed") for this host's
 * containers, so other hosts may use them. If weir runs the cluster's etcd, this host leaves the cluster, and
 * `weir status` warns about containers that are cut off. With the user's own etcd, this host stays, and reserves again
 * what is still free.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { type api, distantTimeout, type Log } from '../../../base/core/index.ts';
import type { Environment } from '../../../base/feature/index.ts';
import type { Store, Watch } from '../../../base/kvstore/index.ts';
import {
  type Cluster,
  isEvicted,
  type ManagedCluster,
  readmit,
  watchEviction,
} from '../../../cluster/index.ts';
import type { Datapath } from '../../../network/datapath/index.ts';
import type { Endpoints, Networks, NetworkSpecs } from '../../../network/endpoint/index.ts';
import type { PolicyRepository } from '../../../network/index.ts';
import type { ServiceRegistry } from '../../../network/service/index.ts';
import type { NetworkConfig } from '../../../network/settings.ts';
import type { ClusterContainers } from '../containers/containers.ts';
import { confirmClaims } from '../definitions/claims.ts';
import type { Encryption } from '../encryption/encryption.ts';
import type { ClusterHosts } from '../hosts.ts';
import { ClusterCommands } from './commands.ts';
import type { MembershipHooks } from './sources.ts';

/** Timeout for reading whether this host was evicted, before it publishes anything. */
const EVICTION_MS = 1_000;
/** The key under which the local store has the name of the cluster that evicted this host, until it joins one again. */
const EVICTED_FROM = 'node/evicted-from';

interface Sources {
  config: NetworkConfig;
  log: Log;
  restart?: () => void;
  store: Store;
  datapath: Datapath;
  policy: PolicyRepository;
  networks: Networks;
  services: ServiceRegistry;
  endpoints: Endpoints;
  networkSpecs: NetworkSpecs;
  cluster: Cluster | undefined;
  managed: ManagedCluster;
  membershipHooks: MembershipHooks;
  containers: ClusterContainers | undefined;
  hosts: ClusterHosts | undefined;
  encryption: Encryption | undefined;
}

/**
 * Returns whether this host is marked as evicted, or false if the store does not answer in time. Then the watch reports
 * an eviction later.
 */
export async function wasEvicted({ config }: Environment, shared: Store): Promise<boolean> {
  const answer = isEvicted(shared, config.nodeName).catch(() => false);
  return Promise.race([
    answer,
    sleep(distantTimeout(EVICTION_MS, shared.roundTripMs), false, { ref: false }),
  ]);
}

/** Calls `onEvicted` when another host evicts this one, and again until it succeeds. */
export function followEviction(
  { supervisor, config }: Environment,
  store: Store,
  onEvicted: () => Promise<void>,
): Watch {
  return watchEviction(store, config.nodeName, () => {
    // `isVital` makes `weir status` report a failure instead of a warning if the task keeps failing.
    supervisor.start({ name: 'leave the cluster after an eviction', run: onEvicted, isVital: true });
  });
}

/** Returns a function that handles an eviction. Callers that notice it at the same time share one run. */
export function evictionHandler(
  environment: Environment,
  parts: Sources,
  cluster: Cluster,
): () => Promise<void> {
  let handling: Promise<void> | undefined;
  return () =>
    (handling ??= handleEviction(environment, parts, cluster).finally(() => (handling = undefined)));
}

/**
 * Handles an eviction of this host, after which other hosts may have claimed its addresses. The host leaves a cluster
 * that weir manages. With the user's own etcd, it stays, and claims everything again that is still free.
 */
async function handleEviction(environment: Environment, parts: Sources, cluster: Cluster): Promise<void> {
  const { log, config } = environment;
  log.warn('this host was evicted from the cluster');
  if (parts.managed.membership !== undefined) {
    // A full disk must not keep the host from leaving.
    await parts.store.put(EVICTED_FROM, cluster.name).catch(() => {});
    await new ClusterCommands(parts).leave({ force: true });
    return;
  }
  await confirmClaims(environment, cluster);
  await readmit(cluster.store, config.nodeName);
}

export async function hasLeftByEviction({ store }: Sources): Promise<boolean> {
  return (await store.get(EVICTED_FROM)) !== undefined;
}

/** Forgets an earlier eviction, when this host belongs to a cluster again. */
export async function forgetEviction({ store }: Sources): Promise<void> {
  if ((await store.get(EVICTED_FROM)) !== undefined) await store.delete(EVICTED_FROM).catch(() => {});
}

/** Replaces a good status with a warning while containers run on networks of a cluster that has evicted this host. */
export async function withEviction(
  { store, networks, endpoints }: Sources,
  status: api.Component,
): Promise<api.Component> {
  const cluster = status.state === 'ok' ? (await store.get(EVICTED_FROM))?.value : undefined;
  if (typeof cluster !== 'string') return status;
  const used = new Set(endpoints.list().map(({ networkId }) => networkId));
  const names = networks
    .list()
    .flatMap(({ id, name, isSpanned }) => (isSpanned === true && used.has(id) ? (name ?? id) : []));
  if (names.length === 0) return status;
  return {
    state: 'warning',
    message: `this host was evicted from cluster ${cluster}, so its containers on ${names.toSorted().join(', ')} reach no other host: stop them, or run the \`weir cluster join\` that \`weir cluster token\` prints on a host of the cluster`,
  };
}
