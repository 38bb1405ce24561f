/** Counts flows and requests, and serves all metrics to the API and, if it is configured, to Prometheus. */
import { backgroundTasks, monotonicClock } from '../../base/core/index.ts';
import type { api, Subsystem } from '../../base/core/index.ts';
import { firewallMetrics } from '../../features/firewall/index.ts';
import { counter, FlowMetrics, gauge, MetricsServer, ProxyMetrics, samplesOf } from '../../observe/index.ts';
import type { Metric } from '../../observe/index.ts';
import { lostEvents } from '../views/bpf.ts';
import { containerNames } from '../views/container-names.ts';
import { floatingMetrics } from '../views/floating.ts';
import { meshMetrics } from '../views/mesh.ts';
import { agentMetrics } from '../views/metrics.ts';
import { statusOf } from '../views/status.ts';
import { defineSubsystem, type InputsOf } from '../subsystem.ts';
import { blockSubsystem } from './block.ts';
import { clusterSubsystem } from './cluster.ts';
import { datapathSubsystem } from './datapath.ts';
import { endpointsSubsystem } from './endpoints.ts';
import { floatingSubsystem } from './floating.ts';
import { hostFirewallSubsystem } from './host-firewall.ts';
import { identitiesSubsystem } from './identities.ts';
import { identityLabelsSubsystem } from './identity-labels.ts';
import { learnedNamesSubsystem } from './learned-names.ts';
import { meshSubsystem } from './mesh.ts';
import { monitorSubsystem } from './monitor.ts';
import { networksSubsystem } from './networks.ts';
import { policySubsystem } from './policy.ts';
import { requestsSubsystem } from './requests.ts';
import { rollbackSubsystem } from './rollback.ts';
import { spanSubsystem } from './span.ts';
import { storeSubsystem } from './store.ts';

const EXPIRE_MS = 5_000;
const RETRY_MS = 2_000;

const NEEDS = [
  storeSubsystem,
  blockSubsystem,
  clusterSubsystem,
  identitiesSubsystem,
  networksSubsystem,
  datapathSubsystem,
  hostFirewallSubsystem,
  learnedNamesSubsystem,
  policySubsystem,
  identityLabelsSubsystem,
  spanSubsystem,
  meshSubsystem,
  floatingSubsystem,
  endpointsSubsystem,
  monitorSubsystem,
  requestsSubsystem,
  rollbackSubsystem,
] as const;
type Inputs = InputsOf<typeof NEEDS>;

export const metricsSubsystem = defineSubsystem({
  name: 'metrics',
  needs: NEEDS,
  open: (inputs): Subsystem & { metrics: () => Promise<api.MetricSample[]> } => {
    const { config, supervisor, log, checks } = inputs;
    const flows = new FlowMetrics();
    inputs.flowLog.onFlow.add((kind, { latencyMs }) => flows.add(kind, latencyMs));
    inputs.datapath.traffic.onCounts.add((counts) => flows.addTraffic(counts, inputs.monitor.names));
    const events = countEvents(inputs);
    const read = async (): Promise<Metric[]> => [
      ...(await agentMetrics(inputs, checks)),
      ...floatingMetrics(inputs),
      ...meshMetrics(inputs.mesh.current?.states() ?? []),
      ...events(),
      ...firewallMetrics(inputs.hostFirewall),
      gauge(
        'weir_block_entries',
        'Entries of a block list',
        inputs.blockLists.lists().map(({ name, entries }) => [{ list: name }, entries]),
      ),
      ...flows.read(),
    ];
    const metrics = async (): Promise<api.MetricSample[]> => samplesOf(await read());
    const expiry = {
      name: 'delete the metrics of former containers',
      afterMs: EXPIRE_MS,
      everyMs: EXPIRE_MS,
      run: () => flows.expire(containerNames(inputs), monotonicClock.now()),
    };
    if (!config.metricsListen) return { metrics, ...backgroundTasks(supervisor, [expiry]) };

    const health = async (): Promise<api.Health> => (await statusOf(checks, supervisor)).state;
    const server = new MetricsServer({ address: config.metricsListen, metrics: read, health });
    const retry = {
      name: 'serve metrics',
      afterMs: RETRY_MS,
      run: async () => (server.status().state === 'ok' || (await server.listen()) ? undefined : RETRY_MS),
    };
    const tasks = backgroundTasks(supervisor, [expiry, retry]);
    const serve = async (): Promise<void> => {
      if (!(await server.listen())) log.warn(`metrics: ${server.status().message}`);
      await tasks.serve();
    };
    const close = async (): Promise<void> => {
      await tasks.close();
      await server.close();
    };
    return { metrics, serve, close, status: { metrics: () => server.status() } };
  },
});

/** Starts to count requests, lost events and changes of the policy. Returns a function that reads the counters. */
function countEvents({ requests, policy, rollback, datapath }: Inputs): () => Metric[] {
  const proxies = new ProxyMetrics();
  let [lostRequests, changes] = [0, 0];
  requests.onRequest.add((record) => proxies.add(record));
  requests.onLost.add((count) => void (lostRequests += count));
  policy.onChange.add(() => void changes++);
  return () => [
    ...proxies.read(),
    counter('weir_policy_change_total', 'Changes of the imported policy', [
      [{ outcome: 'success' }, changes],
    ]),
    counter('weir_policy_rollbacks_total', 'Changes of the policy that were rolled back', rollback.count),
    gauge(
      'weir_policy_pending',
      'Whether a change of the policy waits for a confirmation',
      Number(rollback.waiting !== undefined),
    ),
    counter(
      'weir_traffic_missed_packets_total',
      'Packets that were not counted for lack of room',
      datapath.traffic.missed(),
    ),
    counter('hubble_lost_events_total', 'Events that were lost before they became flows', [
      [{ source: 'ring_buffer' }, lostEvents(datapath)],
      [{ source: 'proxy' }, lostRequests],
    ]),
  ];
}
