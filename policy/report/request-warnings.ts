/**
 * Warns about HTTP, Kafka and TLS rules that are valid, but do not restrict what they seem to, for example at `weir
 * policy import`. It finds rules that another rule cancels, paths that are written as globs, HTTPS rules that QUIC
 * bypasses, and secrets that the proxy cannot use.
 *
 * A `layer` is a source of rules that only restricts, such as a network's option; rules of different layers cannot
 * cancel each other.
 *
 * The checks compare "grants": what one item allows on some ports (`Grant`). For example, one rule allows `web` only `GET
 * /public/.*` on port 80, and another allows `web` the whole port. Allows add up, so the first rule gets the warning that
 * its HTTP rules have no effect.
 */
import { cidrContains, parseCidr } from '../../base/core/index.ts';
import { NETWORK_LABEL } from '../../base/identity/index.ts';
import { quote } from '../parse/field.ts';
import { HTTPS, includesUdpHttps, sharedTcpPorts, sharesTcpPort } from '../parse/ports.ts';
import { ruleHeaderMatches } from '../requests/http.ts';
import { portRequestKind, usedRequestKinds } from '../requests/kinds.ts';
import { type PortPart, splitPortRule } from '../requests/port-rule.ts';
import { hasMismatch } from '../requests/server-name.ts';
import type { CompiledPolicy, CompiledRule } from '../resolve/compiled-policy.ts';
import { exampleName, selectorName, selectsName } from '../resolve/dns-name.ts';
import type { Direction } from '../resolve/entry.ts';
import type { Peer } from '../resolve/isolation.ts';
import { RuleIndex } from '../resolve/rule-index.ts';
import { matchingPeer, namesCluster, selectorRequirements, subjectSelector } from '../resolve/selector.ts';
import type {
  CidrRange,
  EgressItem,
  Entity,
  HeaderMatch,
  HttpRule,
  IngressItem,
  KafkaRule,
  LabelSelector,
  PortRule,
  PortSpec,
} from '../rule.ts';
import { bindingProblem, namesForRules, type SecretLookup, secretProblem } from '../secret-use.ts';

const NAMES = { opened: 'HTTP rules inside TLS', http: 'HTTP rules', kafka: 'Kafka rules' };
const LIKE_PATTERN = /\.[*+]|\][*+{]|\\[dws]|\[\w-\w|^\^|\(\w+\|\w+/;
/** Matches `/*`, which looks like a glob but repeats the slash. */
const GLOB = /(?<![\\[^])\/\*(?=$|[/.])/;
/**
 * The kinds of grants, in order of precedence on one port and peer. `open` has no L7 rules, and `opened` is HTTP inside
 * intercepted TLS.
 */
export const KINDS = ['open', 'opened', 'http', 'kafka', 'tls'] as const;
const EVERY_PORT: PortRule = { ports: [{ port: '0', protocol: 'ANY' }] };

export class RequestWarnings {
  readonly #rules: readonly CompiledRule[];
  readonly #secretOf: SecretLookup;
  readonly #bySubject = new Map<Peer, Surroundings>();

  constructor({ rules }: CompiledPolicy, secretOf: SecretLookup = () => undefined) {
    this.#rules = rules;
    this.#secretOf = secretOf;
  }

  /** Returns lines that continue "The rule …". `subjects` are the identities that it selects. */
  check(rule: CompiledRule, subjects: readonly Peer[]): string[] {
    if (usedRequestKinds([rule.rule]).size === 0) return [];
    const checkedGrants = ruleGrants(rule);
    const peers = subjects.length === 0 ? [matchingPeer(subjectSelector(rule.rule))] : subjects;
    const all = peers.map((peer) => this.#findSurroundings(peer));
    const warnings = checkedGrants.flatMap((grant) => {
      const lifted = overridden(grant, [checkedGrants, ...all.map(({ grants }) => grants)]);
      return [
        ...(grant.rules?.http ?? []).flatMap(findHttpMistakes),
        ...secretWarnings(grant, this.#secretOf),
        ...tlsMistakes(grant),
        ...(lifted.length > 0 ? lifted : all.flatMap((each) => quicWarnings(grant, each))),
      ];
    });
    return [...new Set(warnings)];
  }

  #findSurroundings(subject: Peer): Surroundings {
    let found = this.#bySubject.get(subject);
    if (found === undefined) {
      const rules = RuleIndex.of(this.#rules).selecting(subject);
      this.#bySubject.set(subject, (found = { rules, grants: rules.flatMap(ruleGrants) }));
    }
    return found;
  }
}

/** Returns a warning if a grant in one of the lists cancels the L7 rules of `grant`. Only the first one is reported. */
function overridden(grant: Grant, lists: readonly (readonly Grant[])[]): string[] {
  if (grant.kind === 'open') return [];
  for (const list of lists) {
    const other = list.find((each) => overrides(each, grant));
    if (other === undefined) continue;
    const port = sharedTcpPorts(grant.ports, other.ports);
    const [subject, peers] = [grantSubject(grant, port), `peers for which ${ownerText(other, grant)}`];
    if (displaces(other, grant))
      return [`${subject} have no effect on ${peers} has ${NAMES[other.kind]}, which take precedence`];
    return [
      `${subject} ${changesTlsOrHeaders(grant) ? 'deny nothing to' : 'have no effect on'} ${peers} allows all requests`,
    ];
  }
  return [];
}

function overrides(other: Grant, grant: Grant): boolean {
  const isConflict = displaces(other, grant);
  if (!(isConflict || lifts(other, grant)) || other.direction !== grant.direction) return false;
  if (other.owner.rule.layer !== grant.owner.rule.layer || !sharesTcpPort(other.ports, grant.ports))
    return false;
  // Allowing everything to some of the peers is a usual exception. Two kinds for any peer are a mistake.
  return includesPeerOf(other.item, grant.item) || (isConflict && includesPeerOf(grant.item, other.item));
}

/**
 * Whether `other` has rules for a protocol that takes precedence. Intercepted TLS does not displace rules on server
 * names.
 */
function displaces(other: Grant, { kind }: Grant): other is Grant & { kind: keyof typeof NAMES } {
  if (other.kind === 'open' || (other.kind === 'opened' && kind === 'tls')) return false;
  return KINDS.indexOf(other.kind) < KINDS.indexOf(kind);
}

/** Whether `other` allows all requests of a grant, so that the grant has no effect or denies nothing. */
function lifts(other: Grant, grant: Grant): boolean {
  if (grant.allowsAll && changesTlsOrHeaders(grant)) return false;
  if (other.kind === 'open') return true;
  const allowsMore = other.kind === grant.kind && other.allowsAll && !grant.allowsAll;
  if (grant.kind !== 'opened') return allowsMore;
  return (allowsMore || other.kind === 'tls') && includesName(grantNames(other), grantNames(grant));
}

/** Whether a grant does something to TLS or headers, which stays in force beside a plain allow. */
function changesTlsOrHeaders({ terminatingTLS, originatingTLS, rules }: Grant): boolean {
  return (terminatingTLS ?? originatingTLS) !== undefined || (rules?.http ?? []).some(hasMismatch);
}

/**
 * Finds HTTP rules that are valid, but probably match other requests than they are meant to. Returns one line for each
 * likely mistake.
 */
export function findHttpMistakes(rule: HttpRule): string[] {
  const { method = '', path = '' } = rule;
  const mistakes = ruleHeaderMatches(rule).flatMap(headerMistake);
  if (GLOB.test(path)) {
    const meant = path.replace(new RegExp(`${GLOB.source}(\\.)?`, 'g'), (_, dot) => (dot ? '/.*\\.' : '/.*'));
    mistakes.push(`the path ${path} is a regular expression, in which /* means only slashes; write ${meant}`);
  }
  if (/^[\w-]+(\/|$)/.test(path)) mistakes.push(`the path ${path} matches no request; write /${path}`);
  if (/\/\{[a-z_]\w*\}/i.test(path))
    mistakes.push(`the path ${path} has no variables; write [^/]+ for a segment`);
  if (/\w\?\w+=/.test(path))
    mistakes.push(`in the path ${path}, ? makes a letter optional; write \\? before the query`);
  else if (/[*+][^/]*[=&]/.test(path) && !path.includes('?'))
    mistakes.push(`the path ${path} matches only before the query; write \\? where the query begins`);
  if (/^[a-z|]+$/i.test(method) && method !== method.toUpperCase())
    mistakes.push(`the method ${method} is case-sensitive; write ${method.toUpperCase()}`);
  if (/^[a-z]+([\s,]+[a-z]+)+$/i.test(method))
    mistakes.push(`the method ${quote(method)} matches no request; write ${method.replace(/[\s,]+/g, '|')}`);
  return mistakes;
}

function headerMistake({ name, value = '', secret, mismatch }: HeaderMatch): string[] {
  const isLiteral = secret !== undefined || mismatch === 'ADD' || mismatch === 'REPLACE';
  if (isLiteral || !LIKE_PATTERN.test(value)) return [];
  const form = `headerMatches: [{name: ${name}, regex: ${JSON.stringify(value)}}]`;
  return [`the value of the header ${name} is compared literally; for a pattern, write ${form}`];
}

// Finds rules whose requests the proxy cannot see, or that have a secret which it cannot use.

/** The rules that select one subject, and what they allow. */
export interface Surroundings {
  rules: readonly CompiledRule[];
  grants: readonly Grant[];
}

/** Warns about plain HTTP rules on port 443, and about ingress rules that pass decrypted requests on without TLS. */
export function tlsMistakes(grant: Grant): string[] {
  const { kind, direction, originatingTLS, ports, intercepted } = grant;
  if (kind === 'http' && originatingTLS === undefined && sharesTcpPort(ports, [HTTPS])) {
    const fix = direction === 'egress' ? 'write a DNS name as the peer, or use' : 'use';
    return [`${grantSubject(grant, HTTPS)} expect plain HTTP, so they deny all HTTPS; ${fix} terminatingTLS`];
  }
  if (direction === 'ingress' || !intercepted?.some(({ inside }) => !inside?.hasOrigin)) return [];
  return [
    'it ends TLS and sends the requests to the server in the clear; add originatingTLS to encrypt them',
  ];
}

/**
 * Warns if UDP is open beside rules on TLS. Clients take HTTP/3 if a server offers it, and the proxy does not see that.
 */
export function quicWarnings(grant: Grant, { rules, grants }: Surroundings): string[] {
  const { direction, item, owner } = grant;
  if (grant.kind !== 'opened' || !sharesTcpPort(grant.ports, [HTTPS])) return [];
  const denials = rules.flatMap(({ rule }) => rule[`${direction}Deny`] ?? []);
  const isDenied = denials.some(
    (each) => itemPortRules(each).some(({ ports }) => includesUdpHttps(ports)) && includesPeerOf(each, item),
  );
  if (isDenied) return [];
  const beside = grants.filter(
    (each) => each.direction === direction && each.owner.rule.layer === owner.rule.layer,
  );
  const other = beside.find((each) => includesUdpHttps(each.ports) && includesPeerOf(each.item, item));
  const start = `${grantSubject(grant, HTTPS)} do not apply to QUIC`;
  if (other !== undefined)
    return [`${start}, which ${ownerText(other, grant)} allows; remove UDP port 443 there`];
  const isOpen = [grant, ...beside].every((each) => each.owner.rule.enableDefaultDeny?.[direction] === false);
  return isOpen ? [`${start}, which passes without default deny; deny UDP port 443`] : [];
}

export function secretWarnings(grant: Grant, secretOf: SecretLookup): string[] {
  const contexts = (['terminatingTLS', 'originatingTLS'] as const).flatMap((use) => {
    const problem = grant[use] && secretProblem(use, grant[use].secret, secretOf);
    return problem ? `${problem}, so its port allows nothing; see \`weir secret set --help\`` : [];
  });
  const matches = (grant.rules?.http ?? []).flatMap(({ headerMatches = [] }) => headerMatches);
  return [...contexts, ...matches.flatMap((match) => headerWarning(match, grant, secretOf) ?? [])];
}

function headerWarning(
  { secret, value }: HeaderMatch,
  grant: Grant,
  secretOf: SecretLookup,
): string | undefined {
  if (secret === undefined) return undefined;
  const known = secretOf(secret);
  const problem = secretProblem('headerMatches', secret, secretOf);
  if (known === undefined && value !== undefined) return `${problem}, so the value in the rule counts`;
  if (known === undefined || problem !== undefined)
    return `${problem}, so its HTTP rule allows nothing; see \`weir secret set --help\``;
  const unbound = reaches(grant, namesForRules(known)) ? undefined : bindingProblem(known, undefined);
  return unbound && `${unbound}, so ${grantSubject(grant, grant.ports[0])} allow nothing with it`;
}

/** Whether a grant intercepts HTTPS to some of these names. */
function reaches(grant: Grant, names: readonly string[]): boolean {
  const isHttps = grant.intercepted?.some(({ inside }) => inside?.isHttps) === true;
  return isHttps && (includesName(names, grantNames(grant)) || includesName(grantNames(grant), names));
}

// What the items of a rule allow, divided by the protocol that the proxy expects.

/** What an item allows on some ports. */
export interface Grant extends PortPart {
  /** The rule that contains the item. */
  owner: CompiledRule;
  direction: Direction;
  item: IngressItem & EgressItem;
  kind: (typeof KINDS)[number];
  /** Whether it has a clause that matches every request. */
  allowsAll: boolean;
}

export function ruleGrants(owner: CompiledRule): Grant[] {
  return (['ingress', 'egress'] as const).flatMap((direction) =>
    (owner.rule[direction] ?? []).flatMap((item: Grant['item']) =>
      itemPortRules(item)
        .flatMap((rule) => splitPortRule(rule, item.toFQDNs?.map(selectorName) ?? []))
        .map((part): Grant => {
          const allowsAll = (part.rules?.http ?? part.rules?.kafka ?? []).some(matchesAll);
          const kind = part.intercepted ? 'opened' : (portRequestKind(part) ?? 'open');
          return { ...part, owner, direction, item, kind, allowsAll };
        }),
    ),
  );
}

export function itemPortRules({ toPorts = [], icmps = [] }: IngressItem): PortRule[] {
  return toPorts.length + icmps.length > 0 ? toPorts : [EVERY_PORT];
}

function matchesAll({ headerMatches = [], ...others }: HttpRule & KafkaRule): boolean {
  return Object.keys(others).length === 0 && headerMatches.every(({ mismatch }) => mismatch !== undefined);
}

/** Returns the patterns of the server names that a grant on TLS is for. */
export function grantNames({ serverNames, item }: Grant): string[] {
  return serverNames ?? item.toFQDNs?.map(selectorName) ?? ['*'];
}

/** Whether one of the patterns `outer` surely includes one of `inner`. */
export function includesName(outer: readonly string[], inner: readonly string[]): boolean {
  return inner.some((name) => outer.some((pattern) => selectsName(pattern, exampleName(name))));
}

/** Returns the start of a warning about a grant. */
export function grantSubject(grant: Grant, spec: PortSpec | undefined): string {
  const what = grant.rules?.http ? 'HTTP rules' : grant.rules?.kafka ? 'Kafka rules' : 'server names';
  const port = [spec?.port, spec?.endPort].filter((each) => each !== undefined).join('-');
  return `its ${what} for ${grant.direction} on port ${port}`;
}

export function ownerText(other: Grant, { owner }: Grant): string {
  return other.owner.number === owner.number ? 'another of its entries' : `rule ${other.owner.number}`;
}

type Item = IngressItem & EgressItem;

interface Peers {
  endpoints: LabelSelector[];
  ranges: CidrRange[];
  entities: Entity[];
  names: string[];
}

/**
 * Whether `outer` certainly includes one of the peers that `inner` lists. It compares the items as written, whichever
 * endpoints exist.
 */
export function includesPeerOf(outer: Item, inner: Item): boolean {
  const [wide, { endpoints, ranges, entities, names }] = [itemPeers(outer), itemPeers(inner)];
  const has = (entity: Entity): boolean => wide.entities.includes(entity) || wide.entities.includes('all');
  return (
    entities.some((entity) => has(entity) || (entity === 'host' && has('cluster'))) ||
    endpoints.some(
      (each) =>
        has(namesCluster(each) ? 'all' : 'cluster') || wide.endpoints.some((other) => includes(other, each)),
    ) ||
    ranges.some((each) => has('world') || wide.ranges.some((other) => contains(other, each))) ||
    names.some(
      (each) =>
        has('world') ||
        hasAllOfFamily(wide) ||
        wide.names.some((other) => selectsName(other, exampleName(each))),
    )
  );
}

function hasAllOfFamily({ entities, ranges }: Peers): boolean {
  return entities.some((each) => each.startsWith('world-')) || ranges.some(({ cidr }) => cidr.endsWith('/0'));
}

function itemPeers(item: Item): Peers {
  const either = <Peer>(from: Peer[] = [], to: Peer[] = []): Peer[] => [...from, ...to];
  const hasPeerField = Object.keys(item).some((key) => /^(from|to)(?!Ports)/.test(key));
  const entities = either(item.fromEntities, item.toEntities).filter((entity) => entity !== 'none');
  return {
    endpoints: either(item.fromEndpoints, item.toEndpoints),
    ranges: [
      ...either(item.fromCIDRSet, item.toCIDRSet),
      ...either(item.fromCIDR, item.toCIDR).map((cidr) => ({ cidr })),
    ],
    entities: !hasPeerField && item.toPorts?.length ? ['all'] : entities,
    names: item.toFQDNs?.map(selectorName) ?? [],
  };
}

/**
 * Whether a selector matches everything that another one does. A selector without a network is limited to the subject's
 * networks, so it does not include a selector that names one.
 */
function includes(outer: LabelSelector, inner: LabelSelector): boolean {
  if (namesCluster(inner) && !namesCluster(outer)) return false;
  const [wide, narrow] = [selectorConditions(outer), selectorConditions(inner)];
  const namesNetwork = (text: string): boolean => text.startsWith(`${NETWORK_LABEL} `);
  return wide.every((each) => narrow.includes(each)) && wide.some(namesNetwork) === narrow.some(namesNetwork);
}

function selectorConditions(selector: LabelSelector): string[] {
  return selectorRequirements(selector).map(({ name, operator, values }) =>
    [name.replace(/^container:/, 'any:'), operator, ...values].join(' '),
  );
}

function contains({ cidr, except = [] }: CidrRange, inner: CidrRange): boolean {
  const isAround = (text: string): boolean => cidrContains(parseCidr(text), parseCidr(inner.cidr));
  return isAround(cidr) && !except.some(isAround);
}
