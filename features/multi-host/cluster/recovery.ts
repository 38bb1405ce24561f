/**
 * Supports `weir cluster recover`, with which the user continues a cluster whose etcd has lost its quorum for good. The
 * command creates a new etcd on this host, and the other hosts must join again.
 *
 * `requireLost` refuses the command if it is not needed. `collectRemains` gathers the entries of the new etcd from this
 * host's local state, and from its old member of etcd if that still answers. On the other hosts, `requireCurrent`
 * detects that they were left behind in the old cluster.
 */
import { type api, distantTimeout, HostError, UserError } from '../../../base/core/index.ts';
import type { Store } from '../../../base/kvstore/index.ts';
import {
  type Cluster,
  hostInOtherCluster,
  hostWithData,
  type ManagedCluster,
  meshRemains,
  withRetries,
  readReservations,
} from '../../../cluster/index.ts';
import type { Networks } from '../../../network/endpoint/index.ts';
import type { PolicyRepository } from '../../../network/index.ts';
import type { Encryption } from '../encryption/encryption.ts';
import { otherClusterAdvice, REJOIN } from '../health/diagnosis.ts';
import type { ClusterHosts } from '../hosts.ts';

interface Sources {
  store: Store;
  policy: PolicyRepository;
  networks: Networks;
  cluster: Cluster | undefined;
  managed: ManagedCluster;
  hosts: ClusterHosts | undefined;
  encryption: Encryption | undefined;
}

type Entries = api.ClusterBackup['entries'];

/** Time in which etcd elects a new leader. */
const ELECTION_MS = 3_000;
const POLICY = 'policy/rules';
const ENCRYPTION = 'encryption/setting';
/** The number of missing hosts that each call of `requireCurrent` contacts. */
const HOSTS_PER_CHECK = 3;

/**
 * Rejects with UserError CLUSTER_WORKS if this or another host can use etcd, or if another host has recovered the
 * cluster.
 * @error CLUSTER_WORKS `weir cluster recover` is only for a cluster whose etcd has lost its quorum. It has changed
 * nothing, because this host or another one can still use etcd, or because another host already belongs to a new
 * cluster. If etcd works, remove lost hosts with `weir cluster evict`. If another host has recovered the cluster, run
 * `weir cluster leave --force` here, and join with a token from that host.
 */
export async function requireLost({ cluster, hosts, managed }: Sources): Promise<void> {
  const pair = managed.ownPair();
  const isConnected = withRetries(
    () => cluster!.store.probe(),
    distantTimeout(ELECTION_MS, cluster!.store.roundTripMs),
  ).then(
    () => true,
    () => false,
  );
  const asked = [hostWithData(hosts!.peers, pair), hostInOtherCluster(hosts!.peers, pair.authority)];
  const refusal = (message: string, hint: string): Error => new UserError('CLUSTER_WORKS', message, { hint });
  if (await isConnected)
    throw refusal(`cluster ${cluster!.name} works`, 'remove a lost host with `weir cluster evict`');
  const [working, moved] = await Promise.all(asked);
  if (working !== undefined)
    throw refusal(
      `cluster ${cluster!.name} works on ${working}`,
      '`weir status` shows why this host cannot reach etcd',
    );
  if (moved !== undefined)
    throw refusal(
      `${moved} belongs to another cluster now`,
      `if it has recovered this one, ${REJOIN}; otherwise stop its agent and try again`,
    );
}

/**
 * Rejects if a missing or unreachable host belongs to another cluster now, as after it has recovered this one. A
 * background task calls it, so that `weir status` shows the error. It also updates `health.inOtherCluster`.
 */
export async function requireCurrent({ cluster, hosts, managed }: Sources): Promise<void> {
  if (managed.membership === undefined || managed.isLeaving) return;
  const { peers, health } = hosts!;
  const { inOtherCluster } = health;
  // Unreachable hosts count too, because after a restart of etcd a host is listed as present until its lease ends.
  const missing = [...peers].filter(
    ([name]) => !cluster!.nodes.isPresent(name) || health.isUnreachable(name),
  );
  const start = Math.floor(Math.random() * Math.max(0, missing.length - HOSTS_PER_CHECK + 1));
  const { authority } = managed.ownPair();
  for (const name of inOtherCluster)
    if (!missing.some(([other]) => other === name)) inOtherCluster.delete(name);
  await Promise.all(
    missing.slice(start, start + HOSTS_PER_CHECK).map(async (peer) => {
      if ((await hostInOtherCluster([peer], authority)) === undefined) inOtherCluster.delete(peer[0]);
      else inOtherCluster.add(peer[0]);
    }),
  );
  const [moved] = inOtherCluster;
  if (moved !== undefined) throw new Error(`${moved} ${otherClusterAdvice(moved)}`);
}

/**
 * Returns the initial entries of the recovered cluster. `copy` holds the entries of a surviving member of etcd, if any.
 * This host later publishes the policy, networks and services that are missing there, and claims its addresses again.
 * `formerHosts` are the hosts for whose containers addresses stay reserved.
 */
export async function collectRemains(
  { store, networks, policy, encryption }: Sources,
  copy: Entries,
): Promise<{ entries: Entries; formerHosts: string[] }> {
  const subnets = networks.list().flatMap(({ isSpanned, pools }) => (isSpanned === true ? pools : []));
  const reserved = await readReservations(store, subnets);
  const setting = encryption?.setting.current;
  const own = setting === undefined ? [] : [{ key: ENCRYPTION, value: setting }];
  const mesh = await meshRemains(store);
  // The copy's encryption setting and policy are used only if they are newer than this host's. All else is kept.
  const isNewer = ({ key, value }: Entries[number]): boolean => {
    if (key === ENCRYPTION) return (value as { step: number }).step > (setting?.step ?? -1);
    return key !== POLICY || (value as { revision: number }).revision > policy.revision;
  };
  return {
    // The entries are written in this order, so a later one replaces an earlier one with the same key.
    entries: [
      ...own,
      ...mesh,
      ...copy.filter(isNewer),
      ...[...reserved].map(([key, value]) => ({ key, value })),
    ],
    formerHosts: [...new Set([...reserved.values()].map(({ name }) => name))].toSorted(),
  };
}

/** Adds a hint on `weir cluster recover` to a STORE_UNREACHABLE error, if weir manages the cluster. */
export function withRecoveryHint({ managed }: Sources, error: unknown): unknown {
  const isLost = error instanceof HostError && error.code === 'STORE_UNREACHABLE';
  if (!isLost || managed.membership === undefined) return error;
  return new HostError(error.code, error.message, {
    cause: error.cause,
    retryable: true,
    hint: 'start the hosts with etcd; if they are lost for good, run `weir cluster recover`',
  });
}
