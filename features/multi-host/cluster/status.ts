/**
 * Builds two lines of `weir status`. `node` shows this host's name and address, and warns about a missing address, a
 * fallback to VXLAN or a host that is too old. `kvstore` shows whether this host's own store and the cluster's etcd
 * work, and what to do if not.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import {
  type api,
  describeError,
  distantTimeout,
  errorParts,
  isTooOld,
  UPGRADE_ADVICE,
} from '../../../base/core/index.ts';
import type { Store } from '../../../base/kvstore/index.ts';
import { type Cluster, type ManagedCluster, type Node, validityProblem } from '../../../cluster/index.ts';
import type { Datapath } from '../../../network/datapath/index.ts';
import { addressOfNode, hasAddress, missingJoinedAddress } from '../../../network/index.ts';
import type { NetworkConfig } from '../../../network/settings.ts';
import type { ClusterContainers } from '../containers/containers.ts';

/** Timeout for etcd's answer. */
const PING_MS = 1_000;

interface Sources {
  config: NetworkConfig;
  store: Store;
  datapath: Datapath;
  cluster: Cluster | undefined;
  managed: ManagedCluster;
  containers: ClusterContainers | undefined;
}

/**
 * Returns the checks for the lines `node` and `kvstore`. `problems` returns further warnings for `kvstore`, such as a
 * network that differs from the cluster's.
 */
export function clusterChecks(
  parts: Sources,
  problems: () => string[] = () => [],
): { node: () => api.Component; kvstore: () => Promise<api.Component> } {
  return { node: () => node(parts), kvstore: () => kvstore(parts, problems) };
}

/**
 * Returns the line `node`. It warns if the host lacks its address, or falls back from native routing to VXLAN for hosts
 * with other settings or on other segments.
 */
function node(parts: Sources): api.Component {
  const { nodeName, routing } = parts.config;
  const missing = missingJoinedAddress(parts);
  if (missing !== undefined) {
    const card = missing.card === undefined ? 'its network card' : `network card ${missing.card}`;
    return {
      state: 'warning',
      message: `${nodeName}, its address ${missing.address} in the cluster is missing on ${card}: check the card, and its DHCP or VPN`,
    };
  }
  const address = addressOfNode(parts) ?? 'no address';
  // A path has a `reason` if it uses VXLAN although native routing is configured.
  const tunnels = [...parts.datapath.hosts.list()].flatMap(([name, { reason }]) =>
    reason === undefined ? [] : `${name} (${reason})`,
  );
  const native = routing === 'native' ? ['native routing'] : [];
  const warnings = tunnels.length > 0 ? [`VXLAN is used to ${tunnels.join(', ')}`] : [];
  warnings.push(...oldHostsWarning(parts.cluster?.nodes.list() ?? []));
  return {
    state: warnings.length > 0 ? 'warning' : 'ok',
    message: [nodeName, address, ...native, ...warnings].join(', '),
  };
}

/**
 * Names the hosts with a release before the previous one. Refusing to start would stop this host's containers from
 * starting too, so the agent keeps running beside them.
 */
function oldHostsWarning(nodes: readonly Node[]): string[] {
  const old = nodes
    .filter(({ version }) => isTooOld(version))
    .map(({ name, version }) => `${name} (${version})`);
  if (old.length === 0) return [];
  return [`the weir of ${old.join(', ')} is too old to work with this one: ${UPGRADE_ADVICE}`];
}

/**
 * Returns the line `kvstore`. While the disk cannot be written, traffic and policy enforcement continue, but changes
 * are rejected.
 */
async function kvstore(parts: Sources, problemsOf: () => string[]): Promise<api.Component> {
  const { store, cluster, containers } = parts;
  try {
    await store.probe();
  } catch (error) {
    return { state: 'failure', message: describeError(error) };
  }
  if (cluster === undefined) return { state: 'ok', message: 'embedded, this host only' };
  const hosts = `${cluster.nodes.list().length} hosts in cluster ${cluster.name}`;
  try {
    const isLate = sleep(distantTimeout(PING_MS, cluster.store.roundTripMs), true as const, { ref: false });
    const answers = await Promise.race([
      Promise.all([cluster.slices.problems(), cluster.store.probe()]),
      isLate,
    ]);
    if (answers === true) throw new Error('etcd does not answer');
    const problems = [...problemsOf(), ...answers[0]];
    return {
      state: problems.length > 0 ? 'warning' : 'ok',
      message: [`etcd at ${cluster.urls.join(', ')}`, hosts, ...problems].join(', '),
      // This counts the containers that have started before all other hosts could reach them.
      details: { unconfirmedStarts: containers?.announcements.unconfirmed ?? 0 },
    };
  } catch (error) {
    // The advice below replaces the hint. Details that etcd's client adds in parentheses are left out too.
    const reason = errorParts(error).line.replace(/ \(.*/, '');
    const { membership, etcdProblem } = parts.managed;
    const cause = validityProblem(cluster.access.certificates, membership !== undefined) ?? etcdProblem;
    const advice =
      addressAdvice(parts) ??
      cause ??
      'start most hosts with etcd and their agents, see `weir cluster status`';
    return {
      state: 'warning',
      message: `${reason}: the policy stays in force, but cannot be changed; ${advice}`,
    };
  }
}

/**
 * Returns what to do if etcd does not answer while this host lacks the address with which it has joined. A host moves to a
 * new address by itself only while etcd has its quorum.
 */
function addressAdvice(parts: Sources): string | undefined {
  const former = parts.managed.membership?.address;
  const address = addressOfNode(parts);
  if (former === undefined || address === undefined || address === former || hasAddress(parts, former))
    return missingJoinedAddress(parts) && 'this host lacks its address';
  return `this host lacks its address ${former}, and has ${address}: if most hosts with etcd have new addresses for good, run \`weir cluster recover\` on one host`;
}
