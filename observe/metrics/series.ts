/**
 * Counters and histograms whose number of series is limited, whatever their labels are. A series is one combination of
 * label values. Containers choose some of these values, such as ports and topics, and could otherwise use up the memory
 * of the agent and of Prometheus.
 */
import type { Labels, Metric } from '../../base/core/index.ts';

/** Replaces a label value that is not known or exceeds a limit. */
export const OTHER = 'other';
/** Upper bounds of the buckets, in seconds. */
const BUCKETS = [0.001, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10];
/** The most series of one metric. Histograms get fewer, because each of their series has 15 samples. */
export const MAX_SERIES = { counter: 2_000, histogram: 400 };
/** One source gets at most this part of the series, so that it cannot displace the others. */
const SOURCE_SHARE = 1 / 8;
/** Labels whose values or combinations containers choose. All other labels must have few values. */
const UNBOUNDED_LABELS = new Set([
  'destination',
  'topic',
  'port',
  'method',
  'status',
  'api_key',
  'error_code',
]);

interface Entry {
  values: readonly string[];
  count: number;
  sum: number;
  /** The count of each bucket, not cumulative. Empty for a counter. */
  buckets: number[];
}

/** Returns `@CLUSTER` for a source or destination in another cluster. */
function clusterSuffix(peer: string): string | undefined {
  const at = peer.indexOf('@');
  return at < 0 ? undefined : peer.slice(at);
}

/**
 * Returns the name under which a series counts towards the limit for one source (`SOURCE_SHARE`): normally its source.
 * Another cluster could invent any number of names, so all of its names count as one source.
 */
function seriesOwner([source = '', destination = '']: readonly string[]): string {
  return clusterSuffix(source) ?? clusterSuffix(destination) ?? source;
}

/**
 * A metric with a limited number of series. Beyond a limit, events get the label value `other`, so that sums stay
 * correct.
 */
export class Series {
  readonly #head: Omit<Metric, 'values'>;
  readonly #labels: readonly string[];
  readonly #limit: number;
  readonly #entries = new Map<string, Entry>();
  /** Number of series by `seriesOwner`. */
  readonly #byOwner = new Map<string, number>();
  #overflows = 0;

  /** If there are labels for the source and the destination, they are the first two. */
  constructor(type: keyof typeof MAX_SERIES, name: string, help: string, labels: readonly string[]) {
    this.#head = { name, help, type };
    this.#labels = labels;
    this.#limit = MAX_SERIES[type];
  }

  /** Number of events that were counted as `other` because of a limit. */
  get overflows(): number {
    return this.#overflows;
  }

  /** Adds to a counter. `values` must be in the order of the labels. */
  count(values: readonly string[], count: number): void {
    this.#entry(values, count).count += count;
  }

  /** Adds durations in seconds to a histogram. */
  observe(values: readonly string[], durations: readonly number[]): void {
    if (durations.length === 0) return;
    const entry = this.#entry(values, durations.length);
    entry.count += durations.length;
    for (const seconds of durations) {
      entry.sum += seconds;
      const bucket = BUCKETS.findIndex((bound) => seconds <= bound);
      if (bucket >= 0) entry.buckets[bucket]!++;
    }
  }

  /** Deletes the series that have one of these sources or destinations. */
  forget(peers: ReadonlySet<string>): void {
    for (const [key, { values }] of this.#entries) {
      const [source = '', destination = ''] = values;
      if (!peers.has(source) && !peers.has(destination)) continue;
      this.#entries.delete(key);
      this.#countForOwner(values, -1);
    }
  }

  read(): Metric {
    const values = [...this.#entries.values()].flatMap((entry) => {
      const labels = Object.fromEntries(this.#labels.map((label, i) => [label, entry.values[i] ?? '']));
      return this.#head.type === 'counter' ? { labels, value: entry.count } : this.#histogram(labels, entry);
    });
    return { ...this.#head, values };
  }

  #histogram(labels: Labels, { count, sum, buckets }: Entry): Metric['values'] {
    const { name } = this.#head;
    const metricName = `${name}_bucket`;
    let total = 0;
    return [
      ...BUCKETS.map((bound, i) => {
        total += buckets[i] ?? 0;
        return { metricName, labels: { ...labels, le: String(bound) }, value: total };
      }),
      { metricName, labels: { ...labels, le: '+Inf' }, value: count },
      { metricName: `${name}_sum`, labels, value: sum },
      { metricName: `${name}_count`, labels, value: count },
    ];
  }

  #entry(values: readonly string[], events: number): Entry {
    return this.#entries.get(values.join('\n')) ?? this.#create(this.#withinLimits(values, events));
  }

  /** Returns the label values for a new series. Beyond a limit, those that containers choose are replaced by `other`. */
  #withinLimits(values: readonly string[], events: number): readonly string[] {
    const isFull = this.#entries.size >= this.#limit;
    if (!isFull && (this.#byOwner.get(seriesOwner(values)) ?? 0) < this.#limit * SOURCE_SHARE) return values;
    this.#overflows += events;
    return this.#labels.map((label, i) => {
      const value = values[i] ?? '';
      if (UNBOUNDED_LABELS.has(label) || (isFull && label === 'source')) return OTHER;
      const cluster = label === 'source' ? clusterSuffix(value) : undefined;
      return cluster === undefined ? value : OTHER + cluster;
    });
  }

  #countForOwner(values: readonly string[], change: number): void {
    const owner = seriesOwner(values);
    const count = (this.#byOwner.get(owner) ?? 0) + change;
    if (count > 0) this.#byOwner.set(owner, count);
    else this.#byOwner.delete(owner);
  }

  #create(values: readonly string[]): Entry {
    const key = values.join('\n');
    const known = this.#entries.get(key);
    if (known !== undefined) return known;
    const buckets = this.#head.type === 'histogram' ? BUCKETS.map(() => 0) : [];
    const entry = { values, count: 0, sum: 0, buckets };
    this.#entries.set(key, entry);
    this.#countForOwner(values, 1);
    return entry;
  }
}
