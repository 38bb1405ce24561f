/**
 * Lets `weir policy trace` report that the proxy of this host would deny a request which the rules allow. The policy
 * code knows no proxy, so the caller of a trace supplies this interface. A "filter" holds the HTTP, Kafka or TLS rules
 * that the proxy has to apply to a connection.
 */
import type { RequestFilter } from './filter.ts';
import type { Request } from './request.ts';

/**
 * What the proxies of a host cannot do. Each function returns the reason, or undefined if there is no obstacle. A trace
 * uses them to report a denial that the rules alone would not explain.
 */
export interface ProxyLimits {
  /** Returns why all connections with this filter are dropped or refused. */
  ofFilter(filter: RequestFilter): string | undefined;
  /** Returns why TLS cannot be intercepted, so that the names which need it are refused. */
  ofInterception(): string | undefined;
  /** Returns why a request is denied although the rules allow it. */
  ofRequest(filter: RequestFilter, request: Request): string | undefined;
}
