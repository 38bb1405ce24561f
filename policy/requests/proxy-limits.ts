import type { RequestFilter } from './filter.ts';
import type { Request } from './request.ts';

/** What the proxies of a host cannot do. Each function returns the reason, or undefined if there is no obstacle. */
export interface ProxyLimits {
  /** All connections with such a filter are dropped or refused. */
  ofFilter(filter: RequestFilter): string | undefined;
  /** Names whose TLS would be opened are refused. */
  ofOpening(): string | undefined;
  /** A request that the rules allow is denied. */
  ofRequest(filter: RequestFilter, request: Request): string | undefined;
}
