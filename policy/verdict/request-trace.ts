/**
 * Answers for `weir policy trace` whether an HTTP request, a Kafka request or a TLS handshake would pass, once the
 * connection itself is allowed. It repeats the proxy's steps without sending anything, and writes the reason and what
 * the proxy would do, such as "opens TLS for api.example.com and sets the secret token".
 *
 * It uses the same "filter" that the datapath would choose: the rules on requests for one side of the connection. A
 * filter has a "layer" for each source of rules, such as a label or a network, and a request must match a "clause" (one
 * alternative) of each layer (policy/requests/filter.ts). To intercept, or "open", TLS is to decrypt it in the proxy.
 * `asked` is the traced request with its verdict. The "client's label" is `weir.secrets`, which lists the secrets that
 * the proxy adds to the client's requests.
 */
import { UserError } from '../../base/core/index.ts';
import { denialsOfName, findDenial, hasRequest } from '../requests/denials.ts';
import type {
  Clause,
  HttpFilter,
  Inside,
  RequestFilter,
  RequestKind,
  TlsFilter,
} from '../requests/filter.ts';
import { kafkaApiName } from '../requests/kafka.ts';
import { decideRequest } from '../requests/match.ts';
import { operationWords } from '../requests/operations.ts';
import type { ProxyLimits } from '../requests/proxy-limits.ts';
import type { HttpRequest, Request, TlsRequest } from '../requests/request.ts';
import {
  type Interception,
  interceptedPatterns,
  otherProtocolRule,
  passesOtherProtocols,
  treatName,
} from '../requests/server-name.ts';
import { targetHint } from '../requests/target.ts';
import type { Query } from '../resolve/decide.ts';
import { decideFilter, type RequestEntry } from '../resolve/request-entry.ts';
import type { DeniedName } from '../rule.ts';
import { getsSecret, secretPaths } from '../secret-target.ts';
import { secretBindings, type SecretLookup, secretProblem } from '../secret-use.ts';
import { answerHttp, withBodyDenials } from './http-trace.ts';
import type {
  Probe,
  RequestAnswer,
  RequestDecision,
  RequestRule,
  SideTrace,
  TracePort,
  TraceQuery,
} from './query.ts';

const TRAFFIC: Record<RequestKind, string> = {
  http: 'HTTP requests',
  kafka: 'Kafka requests',
  tls: 'TLS server names',
};

/** Returns the ports to trace. Throws UserError TRACE_INVALID if a request has no port, or one that is not TCP. */
export function requestPorts({ dports, request }: TraceQuery): readonly TracePort[] {
  if (request === undefined) return dports;
  if (dports.length > 0 && dports.every(({ protocol }) => protocol === 'TCP' || protocol === 'ANY'))
    return dports.map((each) => ({ ...each, protocol: 'TCP' }));
  throw new UserError('TRACE_INVALID', 'trace: a request needs a TCP port', { hint: 'write --dport 80/tcp' });
}

/**
 * Returns the filter of a connection with its verdict on the request; undefined if no filter applies. For the ingress
 * side, `client` is the decision of the egress side.
 */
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

/** Turns a decision into a refusal or denial where this host's proxy cannot do what the rules require. */
function withLimits(decision: RequestDecision, limits: ProxyLimits): RequestDecision {
  const { filter, intercepted, asked } = decision;
  const problem = intercepted && limits.ofInterception();
  if (intercepted && problem !== undefined)
    return { filter, refusal: `the proxy refuses ${intercepted.serverName || 'the handshake'}: ${problem}` };
  if (asked?.isAllowed !== true) return decision;
  const cause = limits.ofRequest(filter, asked.request);
  const { request, rule } = asked;
  return cause === undefined ? decision : { filter, asked: { request, rule, isAllowed: false, cause } };
}

function decideByRules(
  filter: RequestFilter,
  query: Query,
  { request: given, destinationName, serverName, secretOf = () => undefined }: TraceQuery,
  client: RequestDecision | undefined,
): RequestDecision | undefined {
  const names = namesOfPeer(query, destinationName);
  const request = given && withHost(given, serverName ?? names[0]);
  if (filter.kind !== 'tls') {
    const asked = request ? answer(filter, request, secretOf) : answerName(filter, names);
    return { filter, ...(asked && { asked }) };
  }
  if (request?.kind === 'kafka' || (request?.kind === 'http' && sendsPlainHttp(client)))
    return withoutTls(filter, request);
  return decideTls(filter, request, { names, isNamed: destinationName !== undefined, serverName, secretOf });
}

/** Returns the DNS names by which the client may know the peer of a connection. */
function namesOfPeer({ peer }: Query, known: string | undefined): string[] {
  return known ? [known] : peer.labels.flatMap((label) => /^fqdn:(.*)/.exec(label)?.[1] ?? []);
}

/** Returns the denial of the destination's name if no request for it can pass. Else only a request has a verdict. */
function answerName(filter: RequestFilter, [serverName, ...others]: string[]): RequestAnswer | undefined {
  if (serverName === undefined || others.length > 0) return undefined;
  const request: TlsRequest = { kind: 'tls', serverName };
  if (filter.kind !== 'kafka') {
    const denial = findNameDenial(filter, serverName);
    return denial && deniedBy(denial, request);
  }
  return filter.layers.some((layer) => layer.length === 0)
    ? { request, rule: 0, isAllowed: false }
    : undefined;
}

/** Returns the entry of `weir.egress-deny` that denies all requests for a name. */
function findNameDenial({ denied }: HttpFilter | TlsFilter, name: string): Clause<DeniedName> | undefined {
  return denialsOfName(denied, name).find(({ match }) => !hasRequest(match));
}

/**
 * Decides on a request that is not in TLS, on a port with a TLS filter. Returns undefined if the filter lets it pass
 * unchecked.
 */
function withoutTls(filter: TlsFilter, request: Request): RequestDecision | undefined {
  const rule = otherProtocolRule(filter);
  if (rule === undefined) return undefined;
  return { filter, asked: { request, rule, isAllowed: false, cause: `rule ${rule} allows only TLS` } };
}

function sendsPlainHttp(client: RequestDecision | undefined): boolean {
  return client?.filter.kind === 'http' && client.filter.originatingTLS === undefined;
}

function withHost(request: Request, host = ''): Request {
  return request.kind === 'http' && request.host === '' ? { ...request, host } : request;
}

function answer(filter: RequestFilter, request: Request, secretOf: SecretLookup): RequestAnswer {
  if (filter.kind !== 'http') return { request, ...decideRequest(filter, request) };
  if (request.kind !== 'http') return answerOtherProtocol(filter, request);
  const { layers, originatingTLS } = filter;
  const found =
    answerDenied(filter, request) ??
    withBodyDenials(answerHttp(layers, request, { secretOf }), filter, request);
  if (originatingTLS === undefined) return found;
  const cause = secretProblem('originatingTLS', originatingTLS, secretOf);
  if (cause !== undefined) return { request, rule: found.rule, isAllowed: false, isFinal: true, cause };
  return found.effects ? { ...found, effects: [...found.effects, 'sends it to the server in TLS'] } : found;
}

/** The proxy refuses other protocols where it reads HTTP, also if it does so only for a denial. */
function answerOtherProtocol(filter: HttpFilter, request: Request): RequestAnswer {
  const [verdict, denial] = [decideRequest(filter, request), filter.denied?.[0]];
  if (!verdict.isAllowed || denial === undefined) return { request, ...verdict };
  const cause = `with "${denial.match.text}" of weir.egress-deny, this port accepts only HTTP`;
  return { request, rule: denial.rule, isAllowed: false, cause };
}

function answerDenied({ denied }: HttpFilter, request: HttpRequest): RequestAnswer | undefined {
  const denial = findDenial(denied, request);
  return denial && deniedBy(denial, request);
}

function deniedBy({ rule, match }: Clause<DeniedName>, request: Request): RequestAnswer {
  return { request, rule, isAllowed: false, cause: `it matches "${match.text}" of weir.egress-deny` };
}

export function requestReason({ filter, intercepted, asked }: RequestDecision): string {
  if (intercepted !== undefined) return interceptedReason(intercepted, asked);
  if (asked === undefined) return `a proxy checks its ${TRAFFIC[filter.kind]}`;
  return withEffects(verdictText(asked, filter.kind), asked.effects ?? []);
}

function interceptedReason(
  { serverName, secrets, problem }: NonNullable<RequestDecision['intercepted']>,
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
  const example = kind === 'kafka' ? ', as weir.egress-deny and a rule for Kafka do' : '';
  if (rule === 0)
    return `${text} is denied: labels and rules expect different protocols on this port${example}`;
  if (request.kind !== kind) return `${text} is denied: rule ${rule} allows only ${TRAFFIC[kind]}`;
  const problem = request.kind === 'http' ? targetHint(request.path) : undefined;
  return `${text} is denied: ${problem ?? `rule ${rule} allows only other ${TRAFFIC[kind]}`}`;
}

function requestText(request: Request): string {
  if (request.kind === 'http') {
    const { method, path, body } = request;
    return `${method} ${path}${body && 'operations' in body ? ` (${operationWords(body.operations)})` : ''}`;
  }
  if (request.kind === 'kafka') return [kafkaApiName(request.apiKey), ...request.topics].join(' ');
  return request.serverName === ''
    ? 'a handshake without a server name'
    : `the server name ${request.serverName}`;
}

/** Returns the rules on requests that apply to one side. */
export function listRequestRules(
  { direction, decisions }: SideTrace,
  probes: readonly Probe[],
): RequestRule[] {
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

/** Returns the clauses of a layer as text. A name with rules inside its TLS has an HTTP clause for each of them. */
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

export interface TlsTraceContext {
  /** The DNS names of the destination. */
  names: readonly string[];
  /** Whether the query gives the destination as a DNS name, and not only its address. */
  isNamed: boolean;
  /** The SNI to trace, as in `TraceQuery`. */
  serverName: string | undefined;
  secretOf: SecretLookup;
}

/** The traced request, if it can be sent over TLS. */
type Asked = HttpRequest | TlsRequest;

/**
 * Decides on the server name, and also on the request if the proxy intercepts that name. An HTTP request is taken to be
 * inside TLS. Returns undefined for a request without a name, if the filter lets plain HTTP pass.
 */
export function decideTls(
  filter: TlsFilter,
  request: Asked | undefined,
  context: TlsTraceContext,
): RequestDecision | undefined {
  const serverName = askedServerName(request, context);
  const treatment = treatName(filter, serverName, (name) => context.secretOf({ name })?.names);
  if (treatment.action === 'open') {
    const intercepted = {
      serverName,
      secrets: treatment.secrets,
      problem: tlsSecretProblem(treatment, context.secretOf),
    };
    return {
      filter,
      intercepted,
      ...(request && {
        asked: answerIntercepted({ ...treatment, port: filter.secretPort }, serverName, request, context),
      }),
    };
  }
  const denial = findNameDenial(filter, serverName);
  if (denial !== undefined) return { filter, asked: deniedBy(denial, { kind: 'tls', serverName }) };
  if (request === undefined) return { filter };
  const isNameless = request.kind === 'http' && serverName === '' && context.serverName === undefined;
  if (isNameless && interceptedPatterns(filter).length === 0 && passesOtherProtocols(filter))
    return undefined;
  const isAllowed = treatment.action === 'pass';
  const effects = isAllowed && request.kind === 'http' ? ['does not open TLS, so any request passes'] : [];
  return {
    filter,
    asked: { request: { kind: 'tls', serverName }, isAllowed, rule: treatment.rule, effects },
  };
}

/**
 * Returns the SNI to trace: the one that the query names, else the request's host, unless the query gives the destination
 * another name, else the destination's first name.
 */
function askedServerName(
  request: Asked | undefined,
  { serverName, names, isNamed }: TlsTraceContext,
): string {
  if (request?.kind === 'tls') return request.serverName.toLowerCase();
  const host = request && nameIn(request);
  const isOfDestination = host !== undefined && (!isNamed || names.includes(host));
  return serverName?.toLowerCase() ?? (isOfDestination ? host : (names[0] ?? ''));
}

function nameIn({ host }: HttpRequest): string {
  return host.toLowerCase().replace(/\.?(:\d+)?$/, '');
}

/** Returns the verdict on a request inside intercepted TLS. `port` is the filter's `secretPort`. */
function answerIntercepted(
  interception: Interception & { port: number | undefined },
  name: string,
  request: Asked,
  context: TlsTraceContext,
): RequestAnswer {
  const [{ rule }, { secretOf }] = [interception, context];
  const cause =
    tlsSecretProblem(interception, secretOf) ??
    (interception.isResolved ? nameMismatch(name, request, context) : '');
  if (cause) return { request, rule, isAllowed: false, isFinal: true, cause };
  if (request.kind === 'tls') return { request, rule, isAllowed: true };
  if (request.method.toUpperCase() === 'CONNECT')
    return { request, rule, isAllowed: false, isFinal: true, cause: 'TLS that is opened has no tunnels' };
  return (
    answerDenied(interception.filter, request) ??
    withBodyDenials(answerInside(interception, name, request, secretOf), interception.filter, request)
  );
}

function answerInside(
  interception: Interception & { port: number | undefined },
  name: string,
  request: HttpRequest,
  secretOf: SecretLookup,
): RequestAnswer {
  const { rule, filter, hasOrigin, secrets } = interception;
  const answer = answerHttp(filter.layers, request, {
    secretOf,
    verified: interception.isHttps && interception.port === undefined ? name : undefined,
    labelled: secrets
      .flatMap((each) => secretOf({ name: each }) ?? [])
      .flatMap((secret) => secretBindings(secret).map((binding) => ({ ...binding, name: secret.name })))
      .filter(({ names }) => getsSecret(secretPaths(names, name, interception.port), request.path)),
  });
  const plain = answer.isAllowed && !hasOrigin ? ['sends it to the server without TLS'] : [];
  return { ...answer, rule: answer.rule || rule, effects: [...(answer.effects ?? []), ...plain] };
}

function tlsSecretProblem(interception: Interception, secretOf: SecretLookup): string | undefined {
  return (['terminatingTLS', 'originatingTLS'] as const)
    .map((use) => interception[use] && secretProblem(use, interception[use], secretOf))
    .find(Boolean);
}

/** Returns why the proxy would refuse a request whose destination, SNI and HTTP host do not name the same server. */
function nameMismatch(name: string, request: Asked, { names }: TlsTraceContext): string | undefined {
  if (!names.includes(name)) return `the server name ${name} is not a name of the destination`;
  if (request.kind === 'tls' || nameIn(request) === name) return undefined;
  return `the host ${request.host} is not the server name`;
}
