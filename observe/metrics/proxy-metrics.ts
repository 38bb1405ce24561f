/**
 * Counts for Prometheus the requests that weir's L7 proxies have allowed or denied, and measures how fast the servers
 * answer. `kind` is `http`, `kafka` or `tls`. Each request is counted under two values of the metric label `rule`:
 * `received`, and either `forwarded` or `denied`.
 */
import type { Metric } from '../../base/core/index.ts';
import type { RequestEvent } from '../event.ts';
import { Series } from './series.ts';
import { type Events, Tally } from './tally.ts';

export class ProxyMetrics {
  readonly #requests = new Series('counter', 'weir_policy_l7_total', 'Requests that the proxies checked', [
    'proxy_type',
    'rule',
  ]);
  readonly #replies = new Series(
    'histogram',
    'weir_proxy_upstream_reply_seconds',
    'Time until the response of the server began',
    ['protocol_l7'],
  );
  readonly #denied = new Tally<string>((kind, events) => this.#record(kind, 'denied', events));
  readonly #forwarded = new Tally<string>((kind, events) => this.#record(kind, 'forwarded', events));

  add({ request, verdict, latencyMs }: Pick<RequestEvent, 'request' | 'verdict' | 'latencyMs'>): void {
    if (verdict === 'denied') this.#denied.add(request.kind, undefined);
    else this.#forwarded.add(request.kind, latencyMs);
  }

  read(): Metric[] {
    this.#forwarded.flush();
    this.#denied.flush();
    return [this.#requests.read(), this.#replies.read()];
  }

  #record(kind: string, outcome: string, { count, seconds }: Events): void {
    this.#requests.count([kind, 'received'], count);
    this.#requests.count([kind, outcome], count);
    this.#replies.observe([kind], seconds);
  }
}
