/**
 * Compiles rules into the form from which resolve.ts computes the entries of the datapath's policy map. It does the
 * work that does not depend on which containers exist, once for each rule: it numbers the rules, prepares their
 * selectors, turns entities into identities and port ranges into prefixes, and collects all CIDRs and DNS names.
 */
import { parseCidr } from '../../base/core/index.ts';
import { RESERVED } from '../../base/identity/index.ts';
import { clusterDnsSelectors, itemDnsPorts } from './cluster-dns.ts';
import type { CompiledItem, CompiledPolicy, CompiledRule, PeerSpec } from './compiled-policy.ts';
import {
  type Direction,
  FRONTEND_PEERS,
  PEER_ANY,
  PEER_BROADCAST,
  PEER_DNS,
  PEER_HIDDEN,
  PEER_WORLD,
  type PortSet,
  type Verdict,
} from './entry.ts';
import { internetRanges, type Site } from './internet.ts';
import { EVERY_PORT, itemPortSets, portSetsOfRule } from './item-ports.ts';
import { NameSelectors } from './name-selectors.ts';
import { nestedRanges } from './nested-ranges.ts';
import { RuleIndex } from './rule-index.ts';
import { selectorName } from './dns-name.ts';
import type {
  CidrRange,
  EgressItem,
  Entity,
  Frontends,
  IngressItem,
  LabelSelector,
  NameSelector,
  Rule,
} from '../rule.ts';
import { ownEntitiesIn } from '../own-entities.ts';
import { secretNames } from '../secret-target.ts';
import { hasRequestRules, splitPortRule, type PortPart } from '../requests/port-rule.ts';
import { subjectSelector, Selector, type SelectorScope } from './selector.ts';
import { servicePeer } from './service-peer.ts';

export function compile(rules: readonly Rule[], cluster?: string, site: Site = []): CompiledPolicy {
  return policyOf(
    rules.map((rule, at) => compileRule(rule, at + 1, cluster, site)),
    cluster,
    site,
  );
}

function policyOf(compiled: CompiledRule[], cluster: string | undefined, site: Site): CompiledPolicy {
  const cidrs = usedCidrs(compiled);
  return {
    rules: compiled,
    cluster,
    site,
    cidrs,
    nested: nestedRanges(cidrs.map(parseCidr)),
    names: new NameSelectors(usedNames(compiled)),
  };
}

/**
 * Returns the policy with CIDRs added that also have identities, such as those of the previous revision during an
 * update. All rules with a CIDR around them then apply to them too.
 */
export function withCidrs(policy: CompiledPolicy, added: readonly string[]): CompiledPolicy {
  const cidrs = [...new Set([...policy.cidrs, ...added])];
  if (cidrs.length === policy.cidrs.length) return policy;
  return { ...policy, cidrs, nested: nestedRanges(cidrs.map(parseCidr)) };
}

/**
 * Returns the policy with rules added at the end, so that the numbers of the others stay. Rules that `withoutRules` has
 * removed get their number back.
 */
export function withRules(policy: CompiledPolicy, added: readonly Rule[]): CompiledPolicy {
  const missing = new Set(added);
  const before = policy.rules.map((rule): CompiledRule => {
    if (rule.isRetired !== true || !missing.delete(rule.rule)) return rule;
    const { isRetired: _, ...active } = rule;
    return active;
  });
  const fresh = [...missing].map((rule, at) =>
    compileRule(rule, before.length + at + 1, policy.cluster, policy.site),
  );
  const names = new NameSelectors([...policy.names, ...usedNames(fresh)]);
  const rules = before.concat(fresh);
  RuleIndex.share(policy.rules, rules);
  return withCidrs({ ...policy, names, rules }, usedCidrs(fresh));
}

/**
 * Returns the policy in which the rules that `isUsed` rejects are retired. They stay in the list, so that no number
 * changes.
 */
export function withoutRules(policy: CompiledPolicy, isUsed: (rule: Rule) => boolean): CompiledPolicy {
  const rules = policy.rules.map((rule) =>
    rule.isRetired === true || isUsed(rule.rule) ? rule : { ...rule, isRetired: true as const },
  );
  RuleIndex.share(policy.rules, rules);
  return { ...policy, rules };
}

/** Returns the policy for another name of this cluster. The numbers of the rules stay. */
export function withCluster(policy: CompiledPolicy, cluster: string | undefined): CompiledPolicy {
  if (policy.cluster === cluster) return policy;
  const rules = policy.rules.map((each) => ({
    ...each,
    ...compileRule(each.rule, each.number, cluster, policy.site),
  }));
  return { ...policy, cluster, rules };
}

/** Returns the policy for other prefixes of the site. The numbers of the rules stay, and `rules` too if none has `internet`. */
export function withSite(policy: CompiledPolicy, site: Site): CompiledPolicy {
  if (policy.site.join() === site.join()) return policy;
  if (policy.rules.every((each) => each.site === undefined)) return { ...policy, site };
  const { cluster } = policy;
  const rules = policy.rules.map((each) => ({
    ...each,
    ...compileRule(each.rule, each.number, cluster, site),
  }));
  return policyOf(rules, cluster, site);
}

/** Removes the retired rules and renumbers the rest, once retired rules and their CIDRs together exceed `most`. */
export function compacted(policy: CompiledPolicy, most: number): CompiledPolicy {
  const retired = policy.rules.filter(({ isRetired }) => isRetired);
  if (retired.length + usedCidrs(retired).length <= most) return policy;
  return compile(
    policy.rules.flatMap(({ rule, isRetired }) => (isRetired ? [] : rule)),
    policy.cluster,
    policy.site,
  );
}

/** Whether a rule turns on default deny. */
export function enforces(rule: Rule, direction: Direction): boolean {
  const lists = [rule[direction], rule[`${direction}Deny`]];
  return rule.enableDefaultDeny?.[direction] ?? lists.some((items = []) => items.length > 0);
}

const compiledRules = new WeakMap<Rule, CompiledRule>();

/** Compiles each rule once, because most rules stay when a policy changes. */
export function compileRule(rule: Rule, number: number, cluster?: string, site: Site = []): CompiledRule {
  const known = compiledRules.get(rule);
  if (
    known !== undefined &&
    known.cluster === cluster &&
    (known.site === undefined || known.site.join() === site.join())
  )
    return known.number === number ? known : { ...known, number };
  const compiled = compileNew(rule, number, cluster, site);
  compiledRules.set(rule, compiled);
  return compiled;
}

/** What the peers of an item depend on. */
interface Scope extends SelectorScope {
  site: Site;
}

function compileNew(rule: Rule, number: number, cluster: string | undefined, site: Site): CompiledRule {
  const [scope, denied] = [
    { cluster, site },
    { cluster, site, isOfDenial: true },
  ];
  const items: CompiledRule['items'] = {
    ingress: [
      ...(rule.ingressDeny ?? []).map((item) => compileItem('deny', fromIngress(item, denied), item)),
      ...(rule.ingress ?? []).map((item) => compileItem('allow', fromIngress(item, scope), item)),
    ],
    egress: [
      ...(rule.egressDeny ?? []).flatMap((item) => compileEgress('deny', item, rule, denied)),
      ...(rule.egress ?? []).flatMap((item) => compileEgress('allow', item, rule, scope)),
    ],
  };
  const requires = {
    ingress: compileRequirements(
      rule.ingress?.map((item) => item.fromRequires),
      scope,
    ),
    egress: compileRequirements(
      rule.egress?.map((item) => item.toRequires),
      scope,
    ),
  };
  const subject = new Selector(subjectSelector(rule), { cluster, isOfSubjects: true });
  const hasMode = ({ authentication }: CompiledItem): boolean => authentication !== undefined;
  return {
    number,
    rule,
    subject,
    items,
    requires,
    authenticated: { ingress: items.ingress.filter(hasMode), egress: items.egress.filter(hasMode) },
    enforces: { ingress: enforces(rule, 'ingress'), egress: enforces(rule, 'egress') },
    cluster,
    ...(ownEntitiesIn(rule).includes('internet') && { site }),
  };
}

function compileRequirements(
  requires: (LabelSelector[] | undefined)[] | undefined,
  scope: SelectorScope,
): Selector[] {
  return (requires ?? []).flatMap((each) => compileSelectors(each, scope) ?? []);
}

function compileSelectors(
  selectors: LabelSelector[] | undefined,
  scope: SelectorScope,
): Selector[] | undefined {
  return selectors?.map((selector) => new Selector(selector, scope));
}

/** The peer fields of an ingress or egress item. */
interface PeerFields {
  selectors: Selector[] | undefined;
  cidrs: CidrRange[] | undefined;
  entities: Entity[] | undefined;
  names?: NameSelector[] | undefined;
  sets?: string[] | undefined;
  frontends?: Frontends[] | undefined;
}

function rangesOfInternet(
  entities: Entity[] | undefined,
  { isOfDenial, site }: Scope,
): CidrRange[] | undefined {
  return entities?.includes('internet') ? internetRanges(isOfDenial ? 'deny' : 'allow', site) : undefined;
}

function fromIngress(item: IngressItem, scope: Scope): PeerFields {
  const cidrs =
    item.fromCIDRSet ??
    item.fromCIDR?.map((cidr) => ({ cidr })) ??
    rangesOfInternet(item.fromEntities, scope);
  return {
    selectors: compileSelectors(item.fromEndpoints, scope),
    cidrs,
    entities: item.fromEntities,
    sets: item.fromSets,
  };
}

function fromEgress(item: EgressItem, scope: Scope): PeerFields {
  const cidrs =
    item.toCIDRSet ?? item.toCIDR?.map((cidr) => ({ cidr })) ?? rangesOfInternet(item.toEntities, scope);
  return {
    selectors: compileSelectors(item.toEndpoints, scope),
    cidrs,
    entities: item.toEntities,
    names: item.toFQDNs,
    frontends: item.toFrontends,
  };
}

/**
 * Compiles an egress item. An item that selects the DNS server of a Kubernetes cluster yields a second item, for the
 * container's own DNS servers. Rules from the API server of Kubernetes yield no second item.
 */
function compileEgress(
  verdict: Verdict,
  item: EgressItem,
  { isOfKubernetes }: Rule,
  scope: Scope,
): CompiledItem[] {
  const compiled = compileItem(verdict, fromEgress(item, scope), item);
  if (item.isOnlyPublic) compiled.peers.isOnlyPublic = true;
  if (isOfKubernetes || clusterDnsSelectors(item).length === 0) return [compiled];
  const names = compiled.dns === undefined && { dns: ['*'], isPlain: true as const };
  const { portRules: _, ...plain } = compiled;
  return [
    compiled,
    { ...plain, peers: { ...NO_PEERS, ids: [PEER_DNS] }, ports: itemDnsPorts(item), ...names },
  ];
}

function compileItem(verdict: Verdict, fields: PeerFields, item: IngressItem | EgressItem): CompiledItem {
  const ports = itemPortSets(item);
  // An item without peer fields matches every peer if it has ports, and no peer if it is empty.
  const isWildcard = Object.values(fields).every((field) => field === undefined) && ports.length > 0;
  const dns = item.toPorts?.flatMap(({ rules }) => rules?.dns ?? []).map(selectorName) ?? [];
  const peers = isWildcard ? { ...NO_PEERS, ids: [PEER_ANY] } : compilePeers(fields);
  const parts = item.toPorts?.flatMap((rule) => splitPortRule(rule, peers.names)) ?? [];
  return {
    verdict,
    peers,
    ports: ports.length === 0 ? [EVERY_PORT] : ports,
    ...(item.toPorts?.some(({ rules }) => rules?.dns !== undefined) && { dns }),
    ...(parts.some(hasRequestRules) && { portRules: parts.map(compilePortRule) }),
    ...(item.authentication && { authentication: item.authentication.mode }),
    text: JSON.stringify(item),
  };
}

function compilePortRule(rule: PortPart): { ports: PortSet[]; requests?: PortPart } {
  return { ports: portSetsOfRule(rule), ...(hasRequestRules(rule) && { requests: rule }) };
}

const NO_PEERS: PeerSpec = {
  ids: [],
  allOnNetwork: false,
  allEndpoints: false,
  selectors: [],
  ranges: [],
  names: [],
};

function compilePeers(fields: PeerFields): PeerSpec {
  const { selectors = [], cidrs = [], entities = [], names = [], frontends = [], sets } = fields;
  const all = [...cidrs, ...entities.flatMap((entity) => ENTITY_RANGES[entity] ?? [])];
  return {
    ids: [...entities.flatMap((entity) => ENTITY_IDS[entity]), ...frontends.map(frontendPeer)],
    allOnNetwork: selectors.some((selector) => selector.isEmpty),
    allEndpoints: entities.includes('cluster'),
    selectors: selectors.filter((selector) => !selector.isEmpty),
    ranges: all.map(({ cidr, except = [] }) => ({ cidr, except })),
    names: names.map(selectorName),
    ...(sets && { sets }),
  };
}

function frontendPeer(text: Frontends): number {
  return text === 'host' || text === 'service'
    ? FRONTEND_PEERS[text]
    : servicePeer(text.slice('service:'.length));
}

const ENTITY_IDS: Record<Entity, number[]> = {
  all: [PEER_ANY],
  world: [PEER_WORLD],
  'world-ipv4': [RESERVED['world-ipv4']],
  'world-ipv6': [RESERVED['world-ipv6']],
  internet: [],
  hidden: [PEER_HIDDEN],
  broadcast: [PEER_BROADCAST],
  cluster: [
    RESERVED.host,
    RESERVED['remote-node'],
    RESERVED.init,
    RESERVED.health,
    RESERVED.unmanaged,
    RESERVED['kube-apiserver'],
    RESERVED.ingress,
  ],
  host: [RESERVED.host],
  'remote-node': [RESERVED['remote-node']],
  init: [RESERVED.init],
  health: [RESERVED.health],
  unmanaged: [RESERVED.unmanaged],
  'kube-apiserver': [RESERVED['kube-apiserver']],
  ingress: [RESERVED.ingress],
  none: [],
};
/** The entities that stand for the world of one address family, each with the CIDR of all its addresses. */
const ENTITY_RANGES: Partial<Record<Entity, CidrRange[]>> = {
  'world-ipv4': [{ cidr: '0.0.0.0/0' }],
  'world-ipv6': [{ cidr: '::/0' }],
};

function usedNames(rules: CompiledRule[]): string[] {
  return rules.flatMap(({ items, rule }) => [
    ...items.egress.flatMap(({ peers }) => peers.names),
    ...secretNames(rule.secret?.names),
    ...(rule.inspect?.except ?? []),
  ]);
}

function usedCidrs(rules: CompiledRule[]): string[] {
  const cidrs = new Set<string>();
  for (const { items } of rules) {
    for (const { peers } of [...items.ingress, ...items.egress]) {
      for (const { cidr, except } of peers.ranges) for (const each of [cidr, ...except]) cidrs.add(each);
    }
  }
  return [...cidrs];
}
