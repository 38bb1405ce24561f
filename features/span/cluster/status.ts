/** The lines of `weir status` about this host and its stores. */
import { setTimeout as sleep } from 'node:timers/promises';
import { type api, describeError } from '../../../base/core/index.ts';
import type { Store } from '../../../base/kvstore/index.ts';
import { type Cluster, type ManagedCluster, validityProblem } from '../../../cluster/index.ts';
import type { Datapath } from '../../../network/datapath/index.ts';
import { addressOfNode, missingPlace } from '../../../network/index.ts';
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

/** `problems` returns what differs on this host from the cluster's definitions. */
export function clusterChecks(
  parts: Sources,
  problems: () => string[] = () => [],
): { node: () => api.Component; kvstore: () => Promise<api.Component> } {
  return { node: () => node(parts), kvstore: () => kvstore(parts, problems) };
}

/** Hosts with different settings, or on different segments, use the tunnel. */
function node(parts: Sources): api.Component {
  const { nodeName, routing } = parts.config;
  const missing = missingPlace(parts);
  if (missing !== undefined) {
    const card = missing.card === undefined ? 'its network card' : `network card ${missing.card}`;
    return {
      state: 'warning',
      message: `${nodeName}, its address ${missing.address} in the cluster is missing on ${card}: check the card, and its DHCP or VPN`,
    };
  }
  const address = addressOfNode(parts) ?? 'no address';
  const tunnels = [...parts.datapath.hosts.list()].flatMap(([name, { reason }]) =>
    reason === undefined ? [] : `${name} (${reason})`,
  );
  const native = routing === 'native' ? ['native routing'] : [];
  const warnings = tunnels.length > 0 ? [`VXLAN is used to ${tunnels.join(', ')}`] : [];
  return {
    state: tunnels.length > 0 ? 'warning' : 'ok',
    message: [nodeName, address, ...native, ...warnings].join(', '),
  };
}

/** While the disk cannot be written, traffic and policy enforcement continue, but changes are rejected. */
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
    const isLate = sleep(PING_MS, true as const, { ref: false });
    const answers = await Promise.race([
      Promise.all([cluster.slices.problems(), cluster.store.probe()]),
      isLate,
    ]);
    if (answers === true) throw new Error('etcd does not answer');
    const problems = [...problemsOf(), ...answers[0]];
    return {
      state: problems.length > 0 ? 'warning' : 'ok',
      message: [`etcd at ${cluster.urls.join(', ')}`, hosts, ...problems].join(', '),
      details: { unconfirmedStarts: containers?.announcements.unconfirmed ?? 0 },
    };
  } catch (error) {
    const reason = describeError(error).replace(/ \(.*/, '');
    const { membership, etcdProblem } = parts.managed;
    const cause = validityProblem(cluster.access.certificates, membership !== undefined) ?? etcdProblem;
    const advice =
      missingPlace(parts) === undefined
        ? (cause ?? 'start most hosts with etcd and their agents, see `weir cluster status`')
        : 'this host lacks its address';
    return {
      state: 'warning',
      message: `${reason}: the policy stays in force, but cannot be changed; ${advice}`,
    };
  }
}
