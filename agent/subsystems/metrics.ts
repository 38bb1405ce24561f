/** Counts flows and requests, and serves all metrics to the API and, if it is configured, to Prometheus. */
import { backgroundTasks, monotonicClock } from '../../base/index.ts';
import type { api, Checks, Subsystem } from '../../base/index.ts';
import { counter, FlowMetrics, MetricsServer, ProxyMetrics, samplesOf } from '../../observe/index.ts';
import type { Metric } from '../../observe/index.ts';
import type { Parts } from '../parts.ts';
import { lostEvents } from '../views/bpf.ts';
import { containerNames } from '../views/container-names.ts';
import { agentMetrics } from '../views/metrics.ts';
import { statusOf } from '../views/status.ts';

const EXPIRE_MS = 5_000;
const RETRY_MS = 2_000;

export function openMetrics(
  parts: Parts,
  checks: Checks,
): Subsystem & { metrics: () => Promise<api.MetricSample[]> } {
  const { config, supervisor, log } = parts;
  const flows = new FlowMetrics();
  parts.flowLog.onFlow.add((kind, { latencyMs }) => flows.add(kind, latencyMs));
  parts.datapath.traffic.onCounts.add((counts) => flows.addTraffic(counts, parts.monitor.names));
  const events = countEvents(parts);
  const read = async (): Promise<Metric[]> => [
    ...(await agentMetrics(parts, checks)),
    ...events(),
    ...flows.read(),
  ];
  const metrics = async (): Promise<api.MetricSample[]> => samplesOf(await read());
  const expiry = {
    name: 'delete the metrics of former containers',
    afterMs: EXPIRE_MS,
    everyMs: EXPIRE_MS,
    run: () => flows.expire(containerNames(parts), monotonicClock.now()),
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
}

/** Starts to count requests, lost events and changes of the policy. Returns a function that reads the counters. */
function countEvents({ requests, policy, datapath }: Parts): () => Metric[] {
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
