/**
 * The agent's subsystem for metrics. It counts the flows, and adds the metrics of all other subsystems, which it gets
 * through the input `all`. The API always serves them. With the setting `metrics-listen`, an HTTP server also offers
 * them to Prometheus, together with the agent's health.
 */
import {
  type api,
  backgroundTasks,
  counter,
  type Metric,
  monotonicClock,
  type Subsystem,
} from '../../base/core/index.ts';
import { defineSubsystem, type InputsOf, collectStatus } from '../../base/feature/index.ts';
import { datapathSubsystem, trafficSubsystem } from '../../network/feature.ts';
import { lostEvents } from '../../network/index.ts';
import { followContainerNames } from '../history/subsystem.ts';
import { monitorSubsystem } from '../monitor/subsystem.ts';
import { EventLoopDelay } from './event-loop-delay.ts';
import { FlowMetrics } from './flow-metrics.ts';
import { listSamples } from './formats.ts';
import { MetricsServer } from './server.ts';

const EXPIRE_MS = 5_000;
/** The delay before the HTTP server tries again to listen, for example while its port is in use. */
const RETRY_MS = 2_000;

const NEEDS = [datapathSubsystem, trafficSubsystem, monitorSubsystem] as const;
type Inputs = InputsOf<typeof NEEDS>;

export const metricsSubsystem = defineSubsystem({
  name: 'metrics',
  needs: NEEDS,
  open: (inputs): Subsystem & { lostSources: Map<string, () => number> } => {
    const { config, supervisor, log, all } = inputs;
    /**
     * Functions that count the events lost before they became flows, by where that happened. Other subsystems add theirs.
     */
    const lostSources = new Map([['ring_buffer', () => lostEvents(inputs.datapath)]]);
    const [flows, delay] = [new FlowMetrics(), new EventLoopDelay()];
    inputs.flowLog.onFlow.add((kind, { latencyMs }) => flows.add(kind, latencyMs));
    inputs.traffic.onCounts.add((counts) => flows.addTraffic(counts, inputs.monitor.names));
    const read = async (): Promise<Metric[]> => [
      ...(await Promise.all(all.metrics.map(async (readSome) => readSome()))).flat(),
      ...lossMetrics(inputs, lostSources),
      ...flows.read(),
      delay.read(),
    ];
    const provided = { lostSources, routes: { metrics: async () => listSamples(await read()) } };
    const containerNames = followContainerNames(inputs);
    const expiry = {
      name: 'delete the metrics of former containers',
      afterMs: EXPIRE_MS,
      everyMs: EXPIRE_MS,
      run: () => flows.expire(containerNames(), monotonicClock.now()),
    };
    const health = async (): Promise<api.Health> => (await collectStatus(all.checks, supervisor)).state;
    const address = config.metricsListen;
    const server = address ? new MetricsServer({ address, metrics: read, health }) : undefined;
    const retry = {
      name: 'serve metrics',
      afterMs: RETRY_MS,
      run: async () => (server?.status().state === 'ok' || (await server?.listen()) ? undefined : RETRY_MS),
    };
    const tasks = backgroundTasks(supervisor, server ? [expiry, retry] : [expiry]);
    const serve = async (): Promise<void> => {
      delay.start();
      if (server && !(await server.listen())) log.warn(`metrics: ${server.status().message}`);
      await tasks.serve();
    };
    const close = async (): Promise<void> => {
      delay.stop();
      await tasks.close();
      await server?.close();
    };
    return { ...provided, serve, close, ...(server && { status: { metrics: () => server.status() } }) };
  },
});

function lossMetrics({ traffic }: Inputs, sources: ReadonlyMap<string, () => number>): Metric[] {
  return [
    counter(
      'weir_traffic_missed_packets_total',
      'Packets that were not counted for lack of room',
      traffic.missed(),
    ),
    counter(
      'hubble_lost_events_total',
      'Events that were lost before they became flows',
      Array.from(sources, ([source, count]) => [{ source }, count()] as const),
    ),
  ];
}
