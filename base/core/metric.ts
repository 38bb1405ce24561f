/**
 * The form in which the parts of weir's agent report their Prometheus metrics. A part builds these plain objects from
 * its current state when the metrics are requested, so it needs no metrics library.
 */

export type Labels = Record<string, string>;

/** A metric, in the shape of the JSON of Prometheus' client. */
export interface Metric {
  name: string;
  help: string;
  type: 'counter' | 'gauge' | 'histogram';
  /** The samples. For a histogram, `metricName` is the name with its suffix. */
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
