/** Counts the requests that the proxies have decided on. */
import type { RequestEvent } from '../event.ts';
import type { Metric } from './metric.ts';
import { Series } from './series.ts';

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

  add({ request, verdict, latencyMs }: Pick<RequestEvent, 'request' | 'verdict' | 'latencyMs'>): void {
    this.#requests.count([request.kind, 'received']);
    this.#requests.count([request.kind, verdict === 'denied' ? 'denied' : 'forwarded']);
    if (verdict !== 'denied' && latencyMs !== undefined)
      this.#replies.observe([request.kind], latencyMs / 1000);
  }

  read(): Metric[] {
    return [this.#requests.read(), this.#replies.read()];
  }
}
