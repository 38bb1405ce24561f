/** The values of a metric at one moment, and their formats. */
import type { api } from '../../base/index.ts';

export type Labels = Record<string, string>;

/** Has the shape of prom-client's JSON. */
export interface Metric {
  name: string;
  help: string;
  type: 'counter' | 'gauge' | 'histogram';
  /** `metricName` is the name with the suffix of a histogram. */
  values: { metricName?: string; labels: Labels; value: number }[];
}

type Values = number | readonly (readonly [Labels, number])[];

export function gauge(name: string, help: string, values: Values): Metric {
  const all = typeof values === 'number' ? [[{}, values] as const] : values;
  return { name, help, type: 'gauge', values: all.map(([labels, value]) => ({ labels, value })) };
}

export function counter(name: string, help: string, values: Values): Metric {
  return { ...gauge(name, help, values), type: 'counter' };
}

/** Returns all series, sorted by the name of their metric. */
export function samplesOf(metrics: readonly Metric[]): api.MetricSample[] {
  return metrics
    .toSorted((a, b) => (a.name < b.name ? -1 : 1))
    .flatMap(({ name, values }) =>
      values.map(({ metricName = name, labels, value }) => ({ name: metricName, labels, value })),
    );
}

/** Returns the text format of Prometheus. The first call loads prom-client. */
export async function expositionOf(metrics: readonly Metric[]): Promise<{ type: string; text: string }> {
  const { default: client } = await import('prom-client');
  const registry = client.AggregatorRegistry.aggregate([
    metrics.map((metric) => ({ ...metric, aggregator: 'sum' })),
  ]);
  return { type: registry.contentType, text: await registry.metrics() };
}
