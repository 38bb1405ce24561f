/** The part of a trace about rules on requests. */
import { UserError } from '../../base/index.ts';
import type { RequestKind } from '../requests/filter.ts';
import { pathProblem } from '../requests/http.ts';
import { kafkaApiName } from '../requests/kafka.ts';
import { decideRequest } from '../requests/match.ts';
import type { Request } from '../requests/request.ts';
import type { Query } from '../resolve/decide.ts';
import { decideFilter, type RequestEntry } from '../resolve/request-entry.ts';
import type { Probe, RequestDecision, RequestRule, SideTrace, TracePort, TraceQuery } from './query.ts';

const TRAFFIC: Record<RequestKind, string> = {
  http: 'HTTP requests',
  kafka: 'Kafka requests',
  tls: 'TLS server names',
};

/** Returns the ports to trace. Throws UserError TRACE_INVALID if a request has no port, or one that is not TCP. */
export function portsOf({ dports, request }: TraceQuery): readonly TracePort[] {
  if (request === undefined) return dports;
  if (dports.length > 0 && dports.every(({ protocol }) => protocol === 'TCP' || protocol === 'ANY'))
    return dports.map(({ port }) => ({ port, protocol: 'TCP' }));
  throw new UserError('TRACE_INVALID', 'trace: a request needs a TCP port', { hint: 'write --dport 80/tcp' });
}

/** Returns the filter of a connection with its verdict on the request; undefined if no filter applies. */
export function decideRequests(
  entries: readonly RequestEntry[],
  query: Query,
  request: Request | undefined,
): RequestDecision | undefined {
  const filter = decideFilter(entries, query);
  if (filter === undefined) return undefined;
  // Server names restrict only TLS.
  if (filter.kind === 'tls' && request !== undefined && request.kind !== 'tls') return undefined;
  return request === undefined
    ? { filter }
    : { filter, asked: { request, ...decideRequest(filter, request) } };
}

export function requestReason({ filter, asked }: RequestDecision): string {
  if (asked === undefined) return `a proxy checks its ${TRAFFIC[filter.kind]}`;
  const { request, isAllowed, rule } = asked;
  const text = requestText(request);
  if (isAllowed) return `rule ${rule} allows ${text}`;
  if (rule === 0) return `${text} is denied: labels and rules expect different protocols on this port`;
  if (request.kind !== filter.kind)
    return `${text} is denied: rule ${rule} allows only ${TRAFFIC[filter.kind]}`;
  const problem = request.kind === 'http' ? pathProblem(request.path) : undefined;
  return `${text} is denied: ${problem ?? `rule ${rule} allows only other ${TRAFFIC[filter.kind]}`}`;
}

function requestText(request: Request): string {
  if (request.kind === 'http') return `${request.method} ${request.path}`;
  if (request.kind === 'kafka') return [kafkaApiName(request.apiKey), ...request.topics].join(' ');
  return request.serverName === ''
    ? 'a handshake without a server name'
    : `the server name ${request.serverName}`;
}

/** Returns the rules on requests that apply to one side. */
export function requestRulesOf({ direction, decisions }: SideTrace, probes: readonly Probe[]): RequestRule[] {
  return decisions.flatMap(({ requests }, at) => {
    if (requests === undefined) return [];
    const { kind, layers } = requests.filter;
    const port = probes[at]?.port ?? 0;
    return layers.flatMap((clauses, layer) =>
      clauses.map(({ rule, match }) => ({
        direction,
        port,
        kind,
        layer,
        rule,
        match: JSON.stringify(match),
      })),
    );
  });
}
