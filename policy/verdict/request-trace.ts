/** The part of a trace about rules on requests. */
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
import { decideHttp, headerChanges } from '../requests/http.ts';
import { kafkaApiName } from '../requests/kafka.ts';
import { decideLayers } from '../requests/layers.ts';
import { decideRequest } from '../requests/match.ts';
import type { ProxyLimits } from '../requests/proxy-limits.ts';
import type { HttpRequest, Request, TlsRequest } from '../requests/request.ts';
import {
  allowsOtherProtocols,
  type OpenedName,
  openedPatterns,
  passesOtherProtocols,
  treatName,
} from '../requests/server-name.ts';
import { targetHint } from '../requests/target.ts';
import type { Query } from '../resolve/decide.ts';
import { decideFilter, type RequestEntry } from '../resolve/request-entry.ts';
import type { DeniedSite, HeaderMatch } from '../rule.ts';
import { getsSecret, secretPaths } from '../secret-target.ts';
import {
  bindingProblem,
  fieldKey,
  IN_QUERY,
  type KnownSecret,
  secretBindings,
  type SecretLookup,
  secretProblem,
  secretText,
} from '../secret-use.ts';
import type {
  Probe,
  RequestAnswer,
  RequestDecision,
  RequestRule,
  SideTrace,
  TracePort,
  TraceQuery,
} from './query.ts';

const VERBS = { ADD: 'adds', REPLACE: 'sets', DELETE: 'removes', LOG: 'reports' };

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
  const found = answerDenied(filter, request) ?? answerHttp(layers, request, { secretOf });
  if (originatingTLS === undefined) return found;
  const cause = secretProblem('originatingTLS', originatingTLS, secretOf);
  if (cause !== undefined) return { request, rule: found.rule, isAllowed: false, isFinal: true, cause };
  return found.effects ? { ...found, effects: [...found.effects, 'sends it to the server in TLS'] } : found;
}

function answerDenied({ denied }: HttpFilter, request: HttpRequest): RequestAnswer | undefined {
  const denial = findDenial(denied, request);
  return denial && deniedBy(denial, request);
}

function deniedBy({ rule, match }: Clause<DeniedSite>, request: Request): RequestAnswer {
  return { request, rule, isAllowed: false, cause: `it matches "${match.text}" of weir.egress-deny` };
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

export interface TlsPlace {
  /** The DNS names of the destination. */
  names: readonly string[];
  /** As in `TraceQuery`. */
  serverName: string | undefined;
  secretOf: SecretLookup;
}

type Asked = HttpRequest | TlsRequest;

/**
 * The part of a trace about server names, and about the requests to those whose TLS the proxy opens. An HTTP request is
 * inside TLS. Returns undefined for one without a name if the filter lets plain HTTP pass.
 */
export function decideTls(
  filter: TlsFilter,
  request: Asked | undefined,
  place: TlsPlace,
): RequestDecision | undefined {
  const serverName = askedServerName(request, place);
  const treatment = treatName(filter, serverName, (name) => place.secretOf({ name })?.names);
  if (treatment.action === 'open') {
    const opened = {
      serverName,
      secrets: treatment.secrets,
      problem: contextProblem(treatment, place.secretOf),
    };
    return {
      filter,
      opened,
      ...(request && {
        asked: answerOpened({ ...treatment, port: filter.secretPort }, serverName, request, place),
      }),
    };
  }
  const denial = denialsOfName(filter.denied, serverName).find(({ match }) => !hasRequest(match));
  if (denial !== undefined) return { filter, asked: deniedBy(denial, { kind: 'tls', serverName }) };
  if (request === undefined) return { filter };
  const isNameless = request.kind === 'http' && serverName === '' && place.serverName === undefined;
  if (isNameless && openedPatterns(filter).length === 0 && passesOtherProtocols(filter)) return undefined;
  const isAllowed = treatment.action === 'pass';
  const effects = isAllowed && request.kind === 'http' ? ['does not open TLS, so any request passes'] : [];
  return {
    filter,
    asked: { request: { kind: 'tls', serverName }, isAllowed, rule: treatment.rule, effects },
  };
}

function askedServerName(request: Asked | undefined, { serverName, names }: TlsPlace): string {
  if (request?.kind === 'tls') return request.serverName.toLowerCase();
  const host = request && nameIn(request);
  const isOfDestination = host !== undefined && (names.length === 0 || names.includes(host));
  return serverName?.toLowerCase() ?? (isOfDestination ? host : (names[0] ?? ''));
}

function nameIn({ host }: HttpRequest): string {
  return host.toLowerCase().replace(/\.?(:\d+)?$/, '');
}

/** Returns the verdict on a request inside opened TLS. `port` is the filter's `secretPort`. */
function answerOpened(
  site: OpenedName & { port: number | undefined },
  name: string,
  request: Asked,
  place: TlsPlace,
): RequestAnswer {
  const [{ rule }, { secretOf }] = [site, place];
  const cause = contextProblem(site, secretOf) ?? (site.isResolved ? disagreement(name, request, place) : '');
  if (cause) return { request, rule, isAllowed: false, isFinal: true, cause };
  if (request.kind === 'tls') return { request, rule, isAllowed: true };
  if (request.method.toUpperCase() === 'CONNECT')
    return { request, rule, isAllowed: false, isFinal: true, cause: 'TLS that is opened has no tunnels' };
  return answerDenied(site.filter, request) ?? answerInside(site, name, request, secretOf);
}

function answerInside(
  site: OpenedName & { port: number | undefined },
  name: string,
  request: HttpRequest,
  secretOf: SecretLookup,
): RequestAnswer {
  const { rule, filter, hasOrigin, secrets } = site;
  const answer = answerHttp(filter.layers, request, {
    secretOf,
    verified: site.isHttps && site.port === undefined ? name : undefined,
    labelled: secrets
      .flatMap((each) => secretOf({ name: each }) ?? [])
      .flatMap((secret) => secretBindings(secret).map((binding) => ({ ...binding, name: secret.name })))
      .filter(({ names }) => getsSecret(secretPaths(names, name, site.port), request.path)),
  });
  const plain = answer.isAllowed && !hasOrigin ? ['sends it to the server without TLS'] : [];
  return { ...answer, rule: answer.rule || rule, effects: [...(answer.effects ?? []), ...plain] };
}

function contextProblem(site: OpenedName, secretOf: SecretLookup): string | undefined {
  return (['terminatingTLS', 'originatingTLS'] as const)
    .map((use) => site[use] && secretProblem(use, site[use], secretOf))
    .find(Boolean);
}

function disagreement(name: string, request: Asked, { names }: TlsPlace): string | undefined {
  if (!names.includes(name)) return `the server name ${name} is not a name of the destination`;
  if (request.kind === 'tls' || nameIn(request) === name) return undefined;
  return `the host ${request.host} is not the server name`;
}

export interface HttpPlace {
  secretOf: SecretLookup;
  /** The name of the server, if it gets TLS on port 443. */
  verified?: string | undefined;
  /** The secrets of the client's label for this server. */
  labelled?: readonly KnownSecret[];
}

type Layers = HttpFilter['layers'];

/** Decides on an HTTP request with the secrets of its rules, and says what the proxy does to its headers. */
export function answerHttp(written: Layers, request: HttpRequest, place: HttpPlace): RequestAnswer {
  const layers = withMatches(written, (match) => withValue(match, place));
  const verdict = { request, ...decideHttp(layers, request) };
  const changes = withLabelled(headerChanges(layers, request), place.labelled ?? []);
  if (request.method.toUpperCase() === 'TRACE' && changes.some(putsSecret))
    return { ...verdict, isAllowed: false, isFinal: true, cause: 'the answer would repeat a secret' };
  const others = layers.map((layer) => layer.filter(({ match }) => match.body !== 'query'));
  const ofBody = decideHttp(others, request).isAllowed
    ? []
    : ['denies it unless its body is a GraphQL query'];
  if (verdict.isAllowed) return { ...verdict, effects: [...ofBody, ...changes.map(changeText)] };
  const cause = unusableSecret(written, request, place);
  return { ...verdict, ...(cause !== undefined && { cause }) };
}

function withMatches(layers: Layers, change: (match: HeaderMatch) => HeaderMatch | never[]): Layers {
  return layers.map((layer) =>
    layer.map(({ rule, match }) => {
      const headerMatches = match.headerMatches?.flatMap(change);
      return { rule, match: { ...match, ...(headerMatches && { headerMatches }) } };
    }),
  );
}

function withValue(match: HeaderMatch, place: HttpPlace): HeaderMatch {
  if (match.secret === undefined) return match;
  const { value: fallback, ...others } = match;
  const value = matchProblem(match, place) ? undefined : (place.secretOf(match.secret)?.value ?? fallback);
  return { ...others, ...(value !== undefined && { value }) };
}

function matchProblem({ secret, value }: HeaderMatch, { secretOf, verified }: HttpPlace): string | undefined {
  if (secret === undefined) return undefined;
  const known = secretOf(secret);
  if (known === undefined && value !== undefined) return undefined;
  return secretProblem('headerMatches', secret, secretOf) ?? (known && bindingProblem(known, verified));
}

/** Returns the problem of a secret whose clause would otherwise fit the request. */
function unusableSecret(layers: Layers, request: HttpRequest, place: HttpPlace): string | undefined {
  const others = (match: HeaderMatch) => (matchProblem(match, place) ? [] : withValue(match, place));
  const fits = (layer: Layers[number]): boolean =>
    decideHttp(withMatches([layer], others), request).isAllowed;
  if (!layers.every(fits)) return undefined;
  return layers
    .flat()
    .filter((clause) => fits([clause]))
    .flatMap(({ match }) => match.headerMatches ?? [])
    .map((match) => matchProblem(match, place))
    .find(Boolean);
}

/** Adds the secrets of the label to the changes of headers. They have the last word on theirs. */
function withLabelled(changes: readonly HeaderMatch[], secrets: readonly KnownSecret[]): HeaderMatch[] {
  const set = secrets.flatMap(({ name, header }): HeaderMatch[] =>
    header ? [{ name: fieldKey(header.name), secret: { name }, mismatch: 'REPLACE' }] : [],
  );
  const isKept = ({ name, mismatch }: HeaderMatch): boolean =>
    mismatch === 'LOG' || !set.some((each) => each.name === name);
  return [...changes.filter(isKept), ...set];
}

function putsSecret({ secret, mismatch }: HeaderMatch): boolean {
  return secret !== undefined && (mismatch === 'ADD' || mismatch === 'REPLACE');
}

function changeText(match: HeaderMatch): string {
  const source = match.secret && putsSecret(match) ? ` from the secret ${secretText(match.secret)}` : '';
  return `${VERBS[match.mismatch ?? 'LOG']} the ${match.name.startsWith(IN_QUERY) ? 'parameter' : 'header'} ${match.name}${source}`;
}
