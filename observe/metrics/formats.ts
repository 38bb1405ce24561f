/**
 * Formats the agent's metrics: as a flat list for `weir metrics list`, and as the text that Prometheus scrapes from
 * /metrics.
 */
import { setImmediate } from 'node:timers/promises';
import type { Counter } from '@prometheus-io/client';
import type { api, Metric } from '../../base/core/index.ts';

/** After formatting a metric with more values than this, the agent yields to the event loop. */
const MANY_VALUES = 200;

/** Returns all series, sorted by the name of their metric. */
export function listSamples(metrics: readonly Metric[]): api.MetricSample[] {
  return metrics
    .toSorted((a, b) => (a.name < b.name ? -1 : 1))
    .flatMap(({ name, values }) =>
      values.map(({ metricName = name, labels, value }) => ({ name: metricName, labels, value })),
    );
}

/** Returns the text format of Prometheus. The first call loads its library. */
export async function formatExposition(metrics: readonly Metric[]): Promise<{ type: string; text: string }> {
  const { default: client } = await import('@prometheus-io/client');
  const registry = new client.Registry();
  const texts: string[] = [];
  for (const metric of metrics) {
    // a registry uses only these two members; its own counters would keep a second copy of each series
    registry.registerMetric({ name: metric.name, get: () => metric } as unknown as Counter);
    texts.push(await registry.getSingleMetricAsString(metric.name));
    if (metric.values.length > MANY_VALUES) await setImmediate();
  }
  return { type: registry.contentType, text: `${texts.join('\n')}\n` };
}
