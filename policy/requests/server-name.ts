/** What a filter of the kind `tls` does with the server name of a handshake. */
import { exampleName, selectsName } from '../resolve/dns-name.ts';
import type { HttpRule, SecretName } from '../rule.ts';
import { SECRET_PORT, secretNames } from '../secret-target.ts';
import { type Denials, denialsOfName, hasRequest } from './denials.ts';
import type { Clause, HttpFilter, NameClause, TlsFilter } from './filter.ts';

/** A name whose TLS the proxy ends. The other fields are as in `Inside`. */
export interface OpenedName {
  action: 'open';
  rule: number;
  /** Has no layers if only a secret opens the name. */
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
export type NameTreatment = { action: 'refuse' | 'pass'; rule: number } | OpenedName;

/** Returns the places that a secret is for. */
type NamesOf = (secret: string) => readonly string[] | undefined;

/**
 * `serverName` is empty for a handshake without one. Each layer must have a clause for the name, and a plain clause lifts
 * the restrictions of its layer. Of several secrets for TLS, the first counts.
 */
export function treatName(filter: TlsFilter, serverName: string, namesOf?: NamesOf): NameTreatment {
  const name = serverName.toLowerCase();
  const denied = denialsOfName(filter.denied, name);
  const ofName = denied.find(({ match }) => !hasRequest(match));
  if (ofName !== undefined) return { action: 'refuse', rule: ofName.rule };
  const layers = filter.layers.map((layer) => layer.filter((clause) => isFor(clause, name)));
  const refusing = layers.findIndex((layer) => layer.length === 0);
  if (refusing >= 0) return { action: 'refuse', rule: firstRule(filter.layers[refusing]) };
  const rule = layers[0]?.find(isPlain)?.rule ?? firstRule(layers[0]);
  const opening = layers.map(withoutLifted).filter((layer) => !layer.every(isPlain));
  const secrets = (filter.secrets ?? []).filter((secret) =>
    selects(secretNames(namesOf?.(secret), filter.secretPort ?? SECRET_PORT), name),
  );
  if (opening.length + secrets.length + denied.length === 0) return { action: 'pass', rule };
  return opened(rule, opening, secrets, denied);
}

function firstRule([first]: readonly NameClause[] = []): number {
  return first?.rule ?? 0;
}

function withoutLifted(layer: NameClause[]): NameClause[] {
  const plain = layer.find(isPlain);
  return plain === undefined ? layer : [...layer.filter(hasEffect), plain];
}

/** Whether a clause does more than allow requests, so that it stays in force beside a plain one. */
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

function opened(rule: number, layers: NameClause[][], secrets: string[], denied: Denials): OpenedName {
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

/**
 * Returns the filter for connections that the proxy does not open. It refuses the names whose requests are restricted.
 */
export function unopenedFilter({ layers, denied }: TlsFilter): TlsFilter {
  const plain = layers.map((layer) => layer.filter(isPlain));
  return {
    kind: 'tls',
    layers: plain.filter((layer) => layer.every(({ match }) => match !== '')),
    ...(denied && { denied }),
  };
}

export function passesOtherProtocols({ layers }: TlsFilter): boolean {
  return layers.every((layer) => layer.some(allowsOtherProtocols));
}

export function allowsOtherProtocols({
  inside,
  isTlsOnly,
}: Pick<NameClause, 'rule' | 'inside' | 'isTlsOnly'>): boolean {
  return inside === undefined && isTlsOnly === undefined;
}

/** Whether a filter opens a name that an earlier one has let pass. No rule reaches the connections from that time. */
export function opensMore(before: TlsFilter, after: TlsFilter): boolean {
  const clauses = [...before.layers, ...after.layers].flat();
  const patterns = new Set(
    clauses.flatMap(({ match, inside }) => [
      match,
      ...(inside?.serverNames ?? []),
      ...(inside?.except ?? []),
    ]),
  );
  return (
    openedPatterns(after).length > 0 &&
    [...patterns]
      .map(exampleName)
      .some((name) => treatName(after, name).action === 'open' && treatName(before, name).action === 'pass')
  );
}

/** Returns the patterns of the clauses that open TLS. Only `treatName` tells whether a name of them is opened. */
export function openedPatterns({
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

function isFor({ match, inside }: NameClause, name: string): boolean {
  if (match === '') return true;
  if (selects(inside?.except ?? [], name)) return false;
  return selects([match], name) && selects(inside?.serverNames ?? ['*'], name);
}

function selects(patterns: readonly string[], name: string): boolean {
  return name !== '' && patterns.some((pattern) => selectsName(pattern, name));
}
