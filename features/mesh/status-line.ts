/** The line of `weir status` and the metrics of the connections with other clusters, as this host sees them. */
import { type api, gauge, type Metric } from '../../base/core/index.ts';
import type { MeshMember } from '../../cluster/index.ts';
import type { PeerState } from './peer-view.ts';

const MAX_FAULTS = 3;

/** Returns undefined without a mesh. */
export function meshStatus(
  self: MeshMember | undefined,
  states: readonly PeerState[],
): api.Component | undefined {
  if (self === undefined) return undefined;
  const details = Object.fromEntries(
    states.map(({ name, state, hosts, containers }) => [
      name,
      `${state}, ${hosts.length} hosts, ${containers} containers`,
    ]),
  );
  const faults = states.flatMap(({ name, state, faults: own }) =>
    own.length === 0 && state !== 'connected'
      ? `cluster ${name} is ${state}`
      : own.map(({ message }) => message),
  );
  if (faults.length === 0) {
    const peers = states.map(({ name }) => name).join(', ') || 'no other cluster; see `weir mesh token`';
    return { state: 'ok', message: `${self.name}, connected with ${peers}`, details };
  }
  const more =
    faults.length > MAX_FAULTS ? [`${faults.length - MAX_FAULTS} more, see \`weir mesh status\``] : [];
  return { state: 'warning', message: [...faults.slice(0, MAX_FAULTS), ...more].join('; '), details };
}

export function meshMetrics(states: readonly PeerState[]): Metric[] {
  if (states.length === 0) return [];
  const ofClusters = (value: (state: PeerState) => number) =>
    states.map((state) => [{ cluster: state.name }, value(state)] as const);
  const hosts = states.flatMap(({ name: cluster, hosts: all }) =>
    all.map((host) => ({ ...host, labels: { cluster, host: host.name } })),
  );
  return [
    gauge(
      'weir_mesh_cluster_connected',
      'Whether all hosts of another cluster are reachable',
      ofClusters(({ state }) => Number(state === 'connected')),
    ),
    gauge(
      'weir_mesh_containers',
      'Containers of another cluster on mesh networks',
      ofClusters(({ containers }) => containers),
    ),
    gauge(
      'weir_mesh_host_reachable',
      'Whether a host of another cluster is reachable',
      hosts.map(({ labels, isReachable }) => [labels, Number(isReachable)]),
    ),
    gauge(
      'weir_mesh_host_latency_seconds',
      'Round trip to a host of another cluster',
      hosts.flatMap(({ labels, latencyMs }) =>
        latencyMs === undefined ? [] : [[labels, latencyMs / 1000] as const],
      ),
    ),
    gauge('weir_mesh_fault', 'A fault of the connection with another cluster', states.flatMap(faultSeries)),
  ];
}

/** Prometheus rejects a series that occurs twice. */
function faultSeries({ name: cluster, faults }: PeerState): [Record<string, string>, number][] {
  const labels = faults.map(({ host = '', port }) => ({
    cluster,
    host,
    port: String(port?.number ?? ''),
    protocol: port?.protocol ?? '',
  }));
  return [...new Map(labels.map((each) => [JSON.stringify(each), each])).values()].map((each) => [each, 1]);
}
