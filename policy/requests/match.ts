/**
 * Computes in the agent whether the proxy would allow an HTTP request, a Kafka request or a TLS handshake, for example
 * for `weir policy trace`. It passes the request to the code for its protocol.
 *
 * A "filter" holds the rules on requests for one side of a connection. It has a "layer" for each source of rules, and a
 * request must match a "clause" (one alternative) of every layer (filter.ts). `denied` has the entries of the label
 * `weir.egress-deny`, which are checked first. The action `open` means that the proxy decrypts TLS.
 */
import { findDenial } from './denials.ts';
import type { HttpFilter, RequestFilter, TlsFilter } from './filter.ts';
import { decideHttp } from './http.ts';
import { decideKafka } from './kafka.ts';
import { decideLayers } from './layers.ts';
import type { HttpRequest, Request, RequestVerdict, TlsRequest } from './request.ts';
import { treatName } from './server-name.ts';

/**
 * Returns the verdict that the proxies would give. With a filter of the kind `tls`, an HTTP request is taken to be
 * inside TLS, with its host as the server name. Otherwise a request of another kind than the filter's matches no clause.
 */
export function decideRequest(filter: RequestFilter, request: Request): RequestVerdict {
  if (filter.kind === 'http' && request.kind === 'http') return decideInHttp(filter, request);
  if (filter.kind === 'kafka' && request.kind === 'kafka') return decideKafka(filter.layers, request);
  if (filter.kind === 'tls' && request.kind !== 'kafka') return decideTls(filter, request);
  return decideLayers<unknown>(filter.layers, () => undefined);
}

function decideTls(filter: TlsFilter, request: HttpRequest | TlsRequest): RequestVerdict {
  const name = request.kind === 'tls' ? request.serverName : request.host.replace(/:\d+$/, '');
  const treatment = treatName(filter, name);
  if (treatment.action === 'open' && request.kind === 'http') return decideInHttp(treatment.filter, request);
  return { isAllowed: treatment.action !== 'refuse', rule: treatment.rule };
}

function decideInHttp({ layers, denied }: HttpFilter, request: HttpRequest): RequestVerdict {
  const denial = findDenial(denied, request);
  return denial === undefined ? decideHttp(layers, request) : { isAllowed: false, rule: denial.rule };
}
