/** The part of a trace about rules on requests. */
import { UserError } from '../../base/core/index.ts';
import type { Clause, Inside, RequestFilter, RequestKind, TlsFilter } from '../requests/filter.ts';
import { kafkaApiName } from '../requests/kafka.ts';
import { decideLayers } from '../requests/layers.ts';
import { decideRequest } from '../requests/match.ts';
import type { ProxyLimits } from '../requests/proxy-limits.ts';
import type { Request } from '../requests/request.ts';
import { allowsOtherProtocols, passesOtherProtocols } from '../requests/server-name.ts';
import { targetHint } from '../requests/target.ts';
import type { Query } from '../resolve/decide.ts';
import { decideFilter, type RequestEntry } from '../resolve/request-entry.ts';
import { type SecretLookup, secretProblem } from '../secret-use.ts';
import { answerHttp } from './http-trace.ts';
import type {
  Probe,
  RequestAnswer,
  RequestDecision,
  RequestRule,
  SideTrace,
  TracePort,
  TraceQuery,
} from './query.ts';
import { decideTls } from './tls-trace.ts';

const TRAFFIC: Record<RequestKind, string> = {
  http: 'HTTP requests',
  kafka: 'Kafka requests',
  tls: 'TLS server names',
};

/** Returns the ports to trace. Throws UserError TRACE_INVALID if a request has no port, or one that is not TCP. */
export function requestPorts({ dports, request }: TraceQuery): readonly TracePort[] {
  if (request === undefined) return dports;
  if (dports.length > 0 && dports.every(({ protocol }) => protocol === 'TCP' || protocol === 'ANY'))
    return dports.map(({ port }) => ({ port, protocol: 'TCP' }));
  throw new UserError('TRACE_INVALID', 'trace: a request needs a TCP port', { hint: 'write --dport 80/tcp' });
}

/** Returns the filter of a connection with its verdict on the request; undefined if no filter applies. `client` is the decision of the egress side, for that of ingress. */
export function decideRequests(
  entries: readonly RequestEntry[],
  query: Query,
  traced: TraceQuery,
  client?: RequestDecision,
): RequestDecision | undefined {
  const filter = decideFilter(entries, query);
  if (filter === undefined) return undefined;
  const { proxyLimits } = traced;
  const refusal = proxyLimits?.ofFilter(filter);
  if (refusal !== undefined) return { filter, refusal };
  const decision = decideByRules(filter, query, traced, client);
  return decision && proxyLimits ? withLimits(decision, proxyLimits) : decision;
}

function withLimits(decision: RequestDecision, limits: ProxyLimits): RequestDecision {
  const { filter, opened, asked } = decision;
  const problem = opened && limits.ofOpening();
  if (opened && problem !== undefined)
    return { filter, refusal: `the proxy refuses ${opened.serverName || 'the handshake'}: ${problem}` };
  if (asked?.isAllowed !== true) return decision;
  const cause = limits.ofRequest(filter, asked.request);
  const { request, rule } = asked;
  return cause === undefined ? decision : { filter, asked: { request, rule, isAllowed: false, cause } };
}

function decideByRules(
  filter: RequestFilter,
  query: Query,
  { request: given, serverName, secretOf = () => undefined }: TraceQuery,
  client: RequestDecision | undefined,
): RequestDecision | undefined {
  const names = query.peer.labels.flatMap((label) => /^fqdn:(.*)/.exec(label)?.[1] ?? []);
  const request = given && withHost(given, serverName ?? names[0]);
  if (filter.kind !== 'tls') return { filter, ...(request && { asked: answer(filter, request, secretOf) }) };
  if (request?.kind === 'kafka' || (request?.kind === 'http' && sendsPlainHttp(client)))
    return withoutTls(filter, request);
  return decideTls(filter, request, { names, serverName, secretOf });
}

function withoutTls(filter: TlsFilter, request: Request): RequestDecision | undefined {
  if (passesOtherProtocols(filter)) return undefined;
  const verdict = decideLayers(filter.layers, (layer) => layer.find(allowsOtherProtocols));
  return { filter, asked: { request, ...verdict, cause: `rule ${verdict.rule} allows only TLS` } };
}

function sendsPlainHttp(client: RequestDecision | undefined): boolean {
  return client?.filter.kind === 'http' && client.filter.originatingTLS === undefined;
}

function withHost(request: Request, host = ''): Request {
  return request.kind === 'http' && request.host === '' ? { ...request, host } : request;
}

function answer(filter: RequestFilter, request: Request, secretOf: SecretLookup): RequestAnswer {
  if (filter.kind !== 'http' || request.kind !== 'http')
    return { request, ...decideRequest(filter, request) };
  const { layers, originatingTLS } = filter;
  const found = answerHttp(layers, request, { secretOf });
  if (originatingTLS === undefined) return found;
  const cause = secretProblem('originatingTLS', originatingTLS, secretOf);
  if (cause !== undefined) return { request, rule: found.rule, isAllowed: false, isFinal: true, cause };
  return found.effects ? { ...found, effects: [...found.effects, 'sends it to the server in TLS'] } : found;
}

export function requestReason({ filter, opened, asked }: RequestDecision): string {
  if (opened !== undefined) return openedReason(opened, asked);
  if (asked === undefined) return `a proxy checks its ${TRAFFIC[filter.kind]}`;
  return withEffects(verdictText(asked, filter.kind), asked.effects ?? []);
}

function openedReason(
  { serverName, secrets, problem }: NonNullable<RequestDecision['opened']>,
  asked: RequestAnswer | undefined,
): string {
  if (problem !== undefined)
    return asked ? verdictText(asked, 'http') : `a proxy refuses its TLS: ${problem}`;
  const opens = `opens TLS${serverName && ` for ${serverName}`}`;
  const sets = secrets.map((name) => `sets the secret ${name}`);
  if (asked === undefined) return `a proxy ${joinSentence([opens, 'checks its HTTP requests', ...sets])}`;
  return withEffects(verdictText(asked, 'http'), [
    opens,
    ...(asked.effects ?? (asked.isAllowed ? sets : [])),
  ]);
}

function withEffects(verdict: string, effects: readonly string[]): string {
  return effects.length === 0 ? verdict : `${verdict}; the proxy ${joinSentence(effects)}`;
}

function joinSentence(parts: readonly string[]): string {
  return [parts.slice(0, -1).join(', '), parts.at(-1)].filter(Boolean).join(' and ');
}

function verdictText({ request, isAllowed, rule, cause }: RequestAnswer, kind: RequestKind): string {
  const text = requestText(request);
  if (isAllowed) return rule === 0 ? `no rule restricts ${text}` : `rule ${rule} allows ${text}`;
  if (cause !== undefined) return `${text} is denied: ${cause}`;
  if (rule === 0) return `${text} is denied: labels and rules expect different protocols on this port`;
  if (request.kind !== kind) return `${text} is denied: rule ${rule} allows only ${TRAFFIC[kind]}`;
  const problem = request.kind === 'http' ? targetHint(request.path) : undefined;
  return `${text} is denied: ${problem ?? `rule ${rule} allows only other ${TRAFFIC[kind]}`}`;
}

function requestText(request: Request): string {
  if (request.kind === 'http') return `${request.method} ${request.path}`;
  if (request.kind === 'kafka') return [kafkaApiName(request.apiKey), ...request.topics].join(' ');
  return request.serverName === ''
    ? 'a handshake without a server name'
    : `the server name ${request.serverName}`;
}

/** Returns the rules on requests that apply to one side. */
export function listRequestRules({ direction, decisions }: SideTrace, probes: readonly Probe[]): RequestRule[] {
  return decisions.flatMap(({ requests }, at) => {
    if (requests === undefined) return [];
    const { kind, layers } = requests.filter;
    const port = probes[at]?.port ?? 0;
    return layers.flatMap((clauses, layer) =>
      clauses.flatMap((clause) =>
        clauseMatches(kind, clause).map((match) => ({ direction, port, layer, rule: clause.rule, ...match })),
      ),
    );
  });
}

/** A name with rules inside its TLS has an HTTP clause for each of them. */
function clauseMatches(
  kind: RequestKind,
  { match, inside }: Clause<unknown> & { inside?: Inside },
): Pick<RequestRule, 'kind' | 'match'>[] {
  if (inside === undefined) return [{ kind, match: JSON.stringify(match || '*') }];
  return inside.http.map((each) => ({
    kind: 'http',
    match: JSON.stringify({ serverName: match || '*', ...each }),
  }));
}
