/**
 * Decides what the proxy does with a TLS connection, by the server name (SNI) in its handshake. It can refuse the
 * connection, pass it on untouched, or intercept it to see the requests inside; the last action is called `open`. A
 * name is intercepted if it has HTTP rules, gets a secret, or has denied requests in `weir.egress-deny`.
 *
 * The input is a filter of the kind `tls`: the L7 rules of one side of a connection. It has one layer for each source
 * of rules, and each layer is a list of alternatives, called clauses (filter.ts).
 */
import { exampleName, selectsName } from '../resolve/dns-name.ts';
import type { HttpRule, SecretName } from '../rule.ts';
import { SECRET_PORT, secretNames } from '../secret-target.ts';
import { type Denials, denialsOfName, hasRequest } from './denials.ts';
import type { Clause, HttpFilter, NameClause, RequestFilter, TlsFilter } from './filter.ts';

/** In `serverNames`, this reserved name stands for a handshake without a server name. */
export const NO_SNI = 'no-sni.invalid';

/** A name whose TLS the proxy intercepts. The fields without a comment are as in `Inside`. */
export interface Interception {
  action: 'open';
  rule: number;
  /** The filter for the requests inside TLS. It has no layers if the name is intercepted only for a secret or a denial. */
  filter: HttpFilter;
  /** The secrets of the client's label that are for this name. */
  secrets: string[];
  isResolved: boolean;
  isHttps: boolean;
  hasOrigin: boolean;
  terminatingTLS?: SecretName;
  originatingTLS?: SecretName;
}

/** `rule` is as in `RequestVerdict`. */
export type NameTreatment = { action: 'refuse' | 'pass'; rule: number } | Interception;

/** Returns the destinations of a secret, as `secretTarget` parses them. */
type NamesOf = (secret: string) => readonly string[] | undefined;

/**
 * Returns what the proxy does with a handshake. `serverName` is empty if the handshake has none. Each layer must have a
 * clause for the name, and a plain clause (one without rules inside TLS) lifts the restrictions of its layer. If several
 * clauses have a TLS context, the first one is used.
 */
export function treatName(filter: TlsFilter, serverName: string, namesOf?: NamesOf): NameTreatment {
  const name = serverName.toLowerCase();
  const denied = denialsOfName(filter.denied, name);
  const wholeNameDenial = denied.find(({ match }) => !hasRequest(match));
  if (wholeNameDenial !== undefined) return { action: 'refuse', rule: wholeNameDenial.rule };
  const secrets = (filter.secrets ?? []).filter((secret) =>
    selects(secretNames(namesOf?.(secret), filter.secretPort ?? SECRET_PORT), name),
  );
  const applies = (clause: NameClause): boolean =>
    !(clause.isLearning && secrets.length > 0) && isFor(clause, name);
  const layers = filter.layers.map((layer) => layer.filter(applies));
  const refusing = layers.findIndex((layer) => layer.length === 0);
  if (refusing >= 0) return { action: 'refuse', rule: firstRule(filter.layers[refusing]) };
  const rule = layers[0]?.find(isPlain)?.rule ?? firstRule(layers[0]);
  const interceptingLayers = layers.map(withoutLifted).filter((layer) => !layer.every(isPlain));
  if (interceptingLayers.length + secrets.length + denied.length === 0) return { action: 'pass', rule };
  const { filter: inside, ...rest } = intercepted(rule, interceptingLayers, secrets, denied);
  // `* learn` allows nothing on a name that gets a secret, but the bodies of the requests to it must still be read.
  const isLearning =
    filter.isLearning ?? filter.layers.flat().some((clause) => clause.isLearning && isFor(clause, name));
  return { ...rest, filter: isLearning ? { ...inside, isLearning } : inside };
}

function firstRule([first]: readonly NameClause[] = []): number {
  return first?.rule ?? 0;
}

/** Returns the clauses that still count: beside a plain clause, only those that do more than allow requests. */
function withoutLifted(layer: NameClause[]): NameClause[] {
  const plain = layer.find(isPlain);
  return plain === undefined ? layer : [...layer.filter(hasEffect), plain];
}

/** Whether a clause does more than allow requests, so that it stays in force when its layer also has a plain clause. */
export function hasEffect({ inside }: NameClause): boolean {
  if (inside === undefined) return false;
  if (inside.except !== undefined) return true;
  return (inside.terminatingTLS ?? inside.originatingTLS) !== undefined || inside.http.some(hasMismatch);
}

export function hasMismatch({ headerMatches = [] }: HttpRule): boolean {
  return headerMatches.some(({ mismatch }) => mismatch !== undefined);
}

function clauseRequests({ rule, inside }: NameClause): Clause<HttpRule>[] {
  return (inside?.http ?? [{}]).map((match) => ({ rule, match }));
}

function intercepted(rule: number, layers: NameClause[][], secrets: string[], denied: Denials): Interception {
  // Secrets and denials come from the client's labels. They are always for HTTPS to a DNS name, which sets three flags
  // below.
  const isOfLabel = secrets.length + denied.length > 0;
  const all = layers.flat().flatMap(({ inside }) => inside ?? []);
  const terminatingTLS = all.find((inside) => inside.terminatingTLS)?.terminatingTLS;
  const originatingTLS = all.find((inside) => inside.originatingTLS)?.originatingTLS;
  return {
    action: 'open',
    rule,
    filter: {
      kind: 'http',
      layers: layers.map((layer) => layer.flatMap(clauseRequests)),
      ...(denied.length > 0 && { denied }),
    },
    secrets,
    isResolved: isOfLabel || all.some(({ isResolved }) => isResolved),
    isHttps: isOfLabel || all.some(({ isHttps }) => isHttps),
    hasOrigin: isOfLabel || all.some(({ hasOrigin }) => hasOrigin),
    ...(terminatingTLS && { terminatingTLS }),
    ...(originatingTLS && { originatingTLS }),
  };
}

/** Returns the filter for connections that are not intercepted. It refuses the names whose requests are restricted. */
export function passthroughFilter({ layers, denied }: TlsFilter): TlsFilter {
  const plain = layers.map((layer) => layer.filter(isPlain));
  return {
    kind: 'tls',
    layers: plain.filter((layer) => layer.every(({ match }) => match !== '')),
    ...(denied && { denied }),
  };
}

/**
 * Removes the clauses for `NO_SNI` where a client could get around a rule by omitting the name: if the filter intercepts
 * a name, or refuses other traffic that has none.
 */
export function withoutUnsafeNoSni(filter: RequestFilter | undefined): RequestFilter | undefined {
  if (filter?.kind !== 'tls') return filter;
  if (passesOtherProtocols(filter) && interceptedPatterns(filter).length === 0) return filter;
  return { ...filter, layers: filter.layers.map((layer) => layer.filter(({ match }) => match !== NO_SNI)) };
}

/** Whether traffic that is not TLS may pass: no denial may be for this server, and each layer must allow it. */
export function passesOtherProtocols(filter: TlsFilter): boolean {
  return otherProtocolRule(filter) === undefined;
}

/** Returns the rule that refuses traffic that is not TLS, or 0 for an empty layer; undefined if it passes. */
export function otherProtocolRule({ layers, denied }: TlsFilter): number | undefined {
  const refusing = layers.find((layer) => !layer.some(allowsOtherProtocols));
  return refusing ? firstRule(refusing) : denied?.find(({ match }) => match.anyHost)?.rule;
}

function allowsOtherProtocols({ inside, isTlsOnly }: NameClause): boolean {
  return inside === undefined && isTlsOnly === undefined;
}

/**
 * Whether `after` intercepts a name that `before` let pass. The new rules cannot apply to connections that passed
 * earlier.
 */
export function interceptsMore(before: TlsFilter, after: TlsFilter): boolean {
  const clauses = [...before.layers, ...after.layers].flat();
  const patterns = new Set(
    clauses.flatMap(({ match, inside }) => [
      match,
      ...(inside?.serverNames ?? []),
      ...(inside?.except ?? []),
    ]),
  );
  return (
    interceptedPatterns(after).length > 0 &&
    [...patterns]
      .map(exampleName)
      .some((name) => treatName(after, name).action === 'open' && treatName(before, name).action === 'pass')
  );
}

/**
 * Returns the patterns of the clauses that intercept TLS. Only `treatName` decides whether a matching name is
 * intercepted.
 */
export function interceptedPatterns({
  layers,
  denied = [],
}: TlsFilter): { pattern: string; isResolved: boolean }[] {
  return [
    ...layers
      .flat()
      .flatMap(({ match, inside }) => (inside ? { pattern: match, isResolved: inside.isResolved } : [])),
    ...denied.flatMap(({ match }) => (hasRequest(match) ? { pattern: match.name, isResolved: true } : [])),
  ];
}

function isPlain({ inside }: NameClause): boolean {
  return inside === undefined;
}

/** Whether a clause applies to a server name. */
function isFor({ match, inside }: NameClause, name: string): boolean {
  if (match === '') return true;
  if (match === NO_SNI) return name === '';
  if (selects(inside?.except ?? [], name)) return false;
  return selects([match], name) && selects(inside?.serverNames ?? ['*'], name);
}

function selects(patterns: readonly string[], name: string): boolean {
  return name !== '' && patterns.some((pattern) => selectsName(pattern, name));
}
