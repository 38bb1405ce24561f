/** Counts flows, and serves all metrics to the API and, if it is configured, to Prometheus. */
import {
  type api,
  backgroundTasks,
  counter,
  type Metric,
  monotonicClock,
  type Subsystem,
} from '../../base/core/index.ts';
import { defineSubsystem, type InputsOf, collectStatus } from '../../base/feature/index.ts';
import { datapathSubsystem } from '../../network/feature.ts';
import { lostEvents } from '../../network/index.ts';
import { followContainerNames } from '../history/subsystem.ts';
import { monitorSubsystem } from '../monitor/subsystem.ts';
import { FlowMetrics } from './flow-metrics.ts';
import { listSamples } from './formats.ts';
import { MetricsServer } from './server.ts';

const EXPIRE_MS = 5_000;
const RETRY_MS = 2_000;

const NEEDS = [datapathSubsystem, monitorSubsystem] as const;
type Inputs = InputsOf<typeof NEEDS>;

export const metricsSubsystem = defineSubsystem({
  name: 'metrics',
  needs: NEEDS,
  open: (inputs): Subsystem & { lostSources: Map<string, () => number> } => {
    const { config, supervisor, log, all } = inputs;
    /** Lost events, by their source. Other subsystems add theirs. */
    const lostSources = new Map([['ring_buffer', () => lostEvents(inputs.datapath)]]);
    const flows = new FlowMetrics();
    inputs.flowLog.onFlow.add((kind, { latencyMs }) => flows.add(kind, latencyMs));
    inputs.datapath.traffic.onCounts.add((counts) => flows.addTraffic(counts, inputs.monitor.names));
    const read = async (): Promise<Metric[]> => [
      ...(await Promise.all(all.metrics.map(async (readSome) => readSome()))).flat(),
      ...lossMetrics(inputs, lostSources),
      ...flows.read(),
    ];
    const provided = { lostSources, routes: { metrics: async () => listSamples(await read()) } };
    const containerNames = followContainerNames(inputs);
    const expiry = {
      name: 'delete the metrics of former containers',
      afterMs: EXPIRE_MS,
      everyMs: EXPIRE_MS,
      run: () => flows.expire(containerNames(), monotonicClock.now()),
    };
    if (!config.metricsListen) return { ...provided, ...backgroundTasks(supervisor, [expiry]) };

    const health = async (): Promise<api.Health> => (await collectStatus(all.checks, supervisor)).state;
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
    return { ...provided, serve, close, status: { metrics: () => server.status() } };
  },
});

function lossMetrics({ datapath }: Inputs, sources: ReadonlyMap<string, () => number>): Metric[] {
  return [
    counter(
      'weir_traffic_missed_packets_total',
      'Packets that were not counted for lack of room',
      datapath.traffic.missed(),
    ),
    counter(
      'hubble_lost_events_total',
      'Events that were lost before they became flows',
      Array.from(sources, ([source, count]) => [{ source }, count()] as const),
    ),
  ];
}
