/**
 * Lets `weir policy trace`, which predicts the verdict on a request, give the right answer on a host with
 * `proxy-engine: envoy`. Envoy cannot enforce some rules (unsupported.ts), and then refuses requests that the policy
 * allows. This file predicts these refusals, so it must agree with `slotDecisions` in decisions.ts.
 *
 * A "filter" has the L7 rules of a client or a server. It has a "layer" for each source of rules, and a request must
 * match one "clause" (alternative) of each layer.
 */
import { decideRequest, type HttpRule, type ProxyLimits } from '../../../policy/index.ts';
import {
  changedBy,
  DENIED_NAMES,
  INSIDE_TLS,
  refusalText,
  TLS_TO_SERVERS,
  unsupportedInHttp,
} from './unsupported.ts';

/** Each function returns why Envoy refuses something that the policy allows, or undefined if it does not. */
export const ENVOY_LIMITS: ProxyLimits = {
  ofFilter: (filter) => {
    const what =
      filter.kind === 'http' && filter.originatingTLS !== undefined
        ? TLS_TO_SERVERS
        : filter.denied && DENIED_NAMES;
    return what && `the proxy refuses every request: ${refusalText(what)}`;
  },
  ofInterception: () => refusalText(INSIDE_TLS),
  ofRequest: (filter, request) => {
    if (filter.kind !== 'http') return undefined;
    const fits = (match: HttpRule | undefined): boolean =>
      match !== undefined &&
      decideRequest({ kind: 'http', layers: [[{ rule: 0, match }]] }, request).isAllowed;
    const [what] = filter.layers.flatMap((layer) => {
      const matches = layer.map(({ match }) => match);
      const isAllowed = matches.some((match) => unsupportedInHttp(match) === undefined && fits(match));
      // An unsupported clause matters if no other clause allows the request, or if it would change the request's
      // headers.
      const relevant = matches.filter((match) => !isAllowed || fits(changedBy(match)));
      return relevant.flatMap((match) => unsupportedInHttp(match) ?? []);
    });
    return what && refusalText(what);
  },
};
