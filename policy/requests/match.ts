import { selectsName } from '../resolve/dns-name.ts';
import type { RequestFilter } from './filter.ts';
import { decideHttp } from './http.ts';
import { decideKafka } from './kafka.ts';
import { decideLayers } from './layers.ts';
import type { Request, RequestVerdict } from './request.ts';

/** Decides as the proxies do. A request of another kind than the filter's matches no clause. */
export function decideRequest(filter: RequestFilter, request: Request): RequestVerdict {
  if (filter.kind === 'http' && request.kind === 'http') return decideHttp(filter.layers, request);
  if (filter.kind === 'kafka' && request.kind === 'kafka') return decideKafka(filter.layers, request);
  if (filter.kind !== 'tls' || request.kind !== 'tls')
    return decideLayers<unknown>(filter.layers, () => undefined);
  const name = request.serverName.toLowerCase();
  return decideLayers(filter.layers, (layer) =>
    layer.find(({ match }) => name !== '' && selectsName(match, name)),
  );
}
