/**
 * Builds the report that `weir policy import` prints: how many endpoints each imported rule selects, and warnings about
 * likely mistakes, such as a label that no container has. Warnings never change a verdict.
 */
import { cidrContains, parseCidr, TCP } from '../../base/core/index.ts';
import {
  isChangingPodKey,
  isMeshIdentity,
  NAME_LABEL,
  SERIES_LABEL,
  POD_SOURCE,
  RESERVED,
} from '../../base/identity/index.ts';
import { namesSsh } from '../host/host-policy.ts';
import { type Host, selectsHost } from '../host/host-rules.ts';
import { hasAllPorts, toPortRanges } from '../host/open-ports.ts';
import { withDeniedNames } from '../protected-rules.ts';
import { clusterDnsSelectors } from '../resolve/cluster-dns.ts';
import type { CompiledItem, CompiledPolicy, CompiledRule, PeerSpec } from '../resolve/compiled-policy.ts';
import { PEER_ANY, PEER_WORLD } from '../resolve/entry.ts';
import { LabelIndex } from '../resolve/label-index.ts';
import { namesCluster, selectorRequirements } from '../resolve/selector.ts';
import type { CidrRange, EgressItem, IngressItem, LabelSelector, Rule } from '../rule.ts';
import { KnownLabels } from './known-labels.ts';
import { NameResolution } from './name-resolution.ts';
import { RequestWarnings } from './request-warnings.ts';
import type { HostState, RuleWarning } from './rule-warning.ts';
import { selectorText } from './selector-text.ts';

const MAX_HOSTS = 3;
const SSH_STAYS_OPEN: RuleWarning = {
  kind: 'ssh-open',
  message: 'denies all ports, but TCP port 22 stays open to all until a rule for the host names it',
};

export interface RuleReport {
  /** 1-based position in the policy, as in traces and events. */
  rule: number;
  labels: string[];
  /** The selector in short form. */
  selector: string;
  /** Only for a rule of the host firewall: the names of the selected hosts. */
  hosts?: string[];
  endpoints: number;
  identities: number;
  warnings: RuleWarning[];
}

/** Returns a report for each rule of `policy` that is also in `imported`, in the order of the policy. */
export function reportRules(
  policy: CompiledPolicy,
  imported: readonly Rule[],
  host: HostState,
): RuleReport[] {
  const wanted = new Set(imported);
  const { remote = [] } = host;
  const checkLabels = labelCheck(host);
  const names = new NameResolution(policy, host.context);
  const requests = new RequestWarnings(policy, host.secretOf);
  const ofHostRule = (compiled: CompiledRule): RuleReport => {
    const { rule, number } = compiled;
    const report = reportHostRule(compiled, policy.rules, host.hosts ?? []);
    const warnings = [
      ...report.warnings,
      ...checkLabels(rule),
      ...rangeWarnings(rule, host.containerRanges),
      ...(host.hasOthers && isForWorldOnly(rule.ingress) ? [OTHER_HOSTS] : []),
    ];
    return { rule: number, labels: rule.labels ?? [], endpoints: 0, identities: 0, ...report, warnings };
  };
  const reportOf = (compiled: CompiledRule): RuleReport => {
    const { rule, number, subject } = compiled;
    if (rule.endpointSelector === undefined) return ofHostRule(compiled);
    const subjects = host.identities.filter((identity) => subject.matches(identity));
    return {
      rule: number,
      labels: rule.labels ?? [],
      selector: selectorText(rule.endpointSelector),
      endpoints: subjects.reduce((sum, { endpoints }) => sum + endpoints, 0),
      identities: subjects.length,
      warnings: [
        ...(subjects.length === 0 && !remote.some((each) => subject.matches(each)) ? [SELECTS_NOTHING] : []),
        ...checkLabels(rule),
        ...names.check(compiled, subjects),
        ...requests.check(compiled, subjects).map((message): RuleWarning => ({ kind: 'requests', message })),
        ...authenticationWarnings(compiled, host),
        ...rangeWarnings(rule, host.containerRanges),
        ...(host.hasOthers && [rule.ingress, rule.egress].some(isForWorldOnly) ? [OTHER_HOSTS] : []),
      ],
    };
  };
  return policy.rules.filter(({ rule }) => wanted.has(rule)).map(reportOf);
}

/**
 * Returns the check for unknown labels in a rule. The labels and networks of other clusters count only for denials, and
 * for selectors that name a cluster.
 */
function labelCheck(host: HostState): (rule: Rule) => RuleWarning[] {
  const identities = [...host.identities, ...(host.remote ?? [])];
  const localLabels = new KnownLabels({
    ...host,
    identities: identities.filter(({ id }) => !isMeshIdentity(id)),
  });
  const ofMesh = identities
    .filter(({ id }) => isMeshIdentity(id))
    .flatMap(({ labels }) => [...LabelIndex.of(labels).networks]);
  let all: KnownLabels | undefined;
  return (rule) => {
    const selectors = containerSelectors(rule);
    const denied = [
      ...(rule.ingressDeny ?? []).flatMap(({ fromEndpoints = [] }) => fromEndpoints),
      ...(rule.egressDeny ?? []).flatMap(({ toEndpoints = [] }) => toEndpoints),
    ];
    const acrossClusters = selectors.filter(
      (each) => namesCluster(each) || (ofMesh.length > 0 && denied.includes(each)),
    );
    if (acrossClusters.length === 0) return localLabels.check(selectors);
    all ??= new KnownLabels({ ...host, identities, networks: [...new Set([...host.networks, ...ofMesh])] });
    return [
      ...localLabels.check(selectors.filter((each) => !acrossClusters.includes(each))),
      ...all.check(acrossClusters),
    ];
  };
}

const SELECTS_NOTHING: RuleWarning = { kind: 'selects-nothing', message: 'selects no endpoint' };
const OTHER_HOSTS: RuleWarning = {
  kind: 'other-hosts',
  message:
    'allows the world, but not the other hosts of the cluster; add the entity remote-node if you need them',
};

/** Whether items allow the world, but no other hosts by their entities. */
function isForWorldOnly(items: readonly (IngressItem & EgressItem)[] = []): boolean {
  const entities = new Set(items.flatMap((item) => item.fromEntities ?? item.toEntities ?? []));
  return (
    entities.has('world') && !(['remote-node', 'cluster', 'all'] as const).some((each) => entities.has(each))
  );
}

function ruleItems({ ingress, ingressDeny, egress, egressDeny }: Rule): (IngressItem & EgressItem)[] {
  return [ingress, ingressDeny, egress, egressDeny].flatMap((items) => items ?? []);
}

/** Returns the keys of container labels by which rules select subjects and peers. */
export function usedLabelKeys(rules: readonly Rule[]): string[] {
  const names = rules
    .flatMap(ruleSelectors)
    .flatMap(selectorRequirements)
    .map(({ name }) => name);
  const keys = names
    .filter((name) => /^(any|container):/.test(name))
    .map((name) => name.replace(/^\w+:/, ''));
  return [...new Set(keys)];
}

const NO_NAMES: readonly string[] = [];
const namesOfRules = new WeakMap<Rule, readonly string[]>();

/**
 * Returns the container names by which rules select subjects and peers. It also returns, as `k8s:KEY`, the keys of those
 * pod labels that are part of an identity only while a rule names them (`isChangingPodKey`).
 */
export function containerNamesIn(rules: readonly Rule[]): string[] {
  return rules.flatMap((rule) => namesOfRules.get(rule) ?? readContainerNames(rule));
}

/** Reads the names of one rule and caches them, because most rules stay when a policy changes. */
function readContainerNames(rule: Rule): readonly string[] {
  const names = withDeniedNames([rule])
    .flatMap(ruleSelectors)
    .flatMap(selectorRequirements)
    .flatMap(({ name, values }) => (name === NAME_LABEL ? [...values] : changingKey(name)));
  // Learning has to see the series of all containers.
  if (rule.protect?.scope !== undefined) names.push(SERIES_LABEL);
  namesOfRules.set(rule, names.length > 0 ? names : NO_NAMES);
  return names;
}

function changingKey(name: string): string[] {
  if (name === SERIES_LABEL) return [name];
  const key = /^(?:any|k8s):(.*)$/.exec(name)?.[1];
  return key !== undefined && isChangingPodKey(key) ? [`${POD_SOURCE}:${key}`] : [];
}

function ruleSelectors(rule: Rule): LabelSelector[] {
  const peers = ruleItems(rule).flatMap((item) => [
    ...(item.fromEndpoints ?? item.toEndpoints ?? []),
    ...(item.fromRequires ?? item.toRequires ?? []),
  ]);
  return rule.endpointSelector === undefined ? peers : [rule.endpointSelector, ...peers];
}

/** Returns the selectors of a rule, without those for the DNS server, which need no container. */
function containerSelectors(rule: Rule): LabelSelector[] {
  const ofDns = new Set(ruleItems(rule).flatMap(clusterDnsSelectors));
  return ruleSelectors(rule).filter((selector) => !ofDns.has(selector));
}

/** Warns about CIDRs that cover container addresses: a CIDR never matches containers. */
function rangeWarnings(rule: Rule, containerRanges: readonly string[]): RuleWarning[] {
  const ranges = ruleItems(rule).flatMap((item): CidrRange[] => [
    ...(item.fromCIDRSet ?? item.toCIDRSet ?? []),
    ...(item.fromCIDR ?? item.toCIDR ?? []).map((cidr) => ({ cidr })),
  ]);
  const covering = ranges.filter((range) => containerRanges.some((each) => covers(range, each)));
  return [...new Set(covering.map(({ cidr }) => cidr))].map((cidr) => ({
    kind: 'container-addresses',
    message: `${cidr} covers container addresses, but a CIDR never matches containers; select them by labels`,
  }));
}

/** Whether the range contains container addresses that `except` does not exclude. */
function covers({ cidr, except = [] }: CidrRange, containers: string): boolean {
  const [range, inner] = [parseCidr(cidr), parseCidr(containers)];
  const shared = cidrContains(range, inner) ? inner : cidrContains(inner, range) ? range : undefined;
  return shared !== undefined && !except.some((excluded) => cidrContains(parseCidr(excluded), shared));
}

// Warns about items that require authentication of peers that cannot have it.

export function authenticationWarnings(
  { items }: CompiledRule,
  { clearHosts = [] }: HostState,
): RuleWarning[] {
  const all = [...items.ingress, ...items.egress];
  const required = all
    .filter(({ authentication }) => authentication === 'required')
    .map(({ peers }) => peers);
  const messages: string[] = [];
  if (all.some(({ authentication }) => authentication === 'test-always-fail'))
    messages.push('has the authentication mode test-always-fail, which denies every peer of its entry');
  if (required.some(hasOutside))
    messages.push('requires authentication of peers outside the cluster, which never have it and are denied');
  if (clearHosts.length > 0 && required.some(hasOtherHosts))
    messages.push(
      `requires authentication, but the path to ${hostsText(clearHosts)} is not encrypted, so peers there are denied; ` +
        'run `weir cluster encryption on`',
    );
  return messages.map((message) => ({ kind: 'authentication', message }));
}

/** Returns the numbers of the rules that deny peers on other hosts while the path is not encrypted. */
export function rulesNeedingEncryption({ rules }: CompiledPolicy): number[] {
  const needs = ({ items }: CompiledRule): boolean =>
    [...items.ingress, ...items.egress].some(
      ({ authentication, peers }) => authentication === 'required' && hasOtherHosts(peers),
    );
  return rules.filter(needs).map(({ number }) => number);
}

function hasOutside({ ids, ranges, names }: PeerSpec): boolean {
  return ids.includes(PEER_ANY) || ids.includes(PEER_WORLD) || ranges.length > 0 || names.length > 0;
}

function hasOtherHosts({ ids, allOnNetwork, selectors }: PeerSpec): boolean {
  return (
    ids.includes(PEER_ANY) ||
    ids.includes(RESERVED['remote-node']) ||
    allOnNetwork ||
    selectors.some(({ reachesOwn }) => reachesOwn)
  );
}

function hostsText(hosts: readonly string[]): string {
  const more = hosts.length > MAX_HOSTS ? ` and ${hosts.length - MAX_HOSTS} more` : '';
  return `${hosts.length === 1 ? 'host' : 'hosts'} ${hosts.slice(0, MAX_HOSTS).join(', ')}${more}`;
}

export interface HostReport {
  selector: string;
  /** Names of the selected hosts. */
  hosts: string[];
  warnings: RuleWarning[];
}

/**
 * Reports which hosts a rule of the host firewall selects, and warns about likely mistakes. `all` are the rules of the
 * policy.
 */
export function reportHostRule(
  { rule, items }: CompiledRule,
  all: readonly CompiledRule[],
  hosts: readonly Host[],
): HostReport {
  const selected = hosts.filter((host) => selectsHost(rule, host));
  const hasOpenSsh = (host: Host): boolean =>
    !all.some((each) => selectsHost(each.rule, host) && each.items.ingress.some(namesSsh));
  return {
    selector: selectorText(rule.nodeSelector ?? {}, 'every host'),
    hosts: selected.map(({ name }) => name),
    warnings: [
      ...(selected.length === 0 ? [selectsNoHost(hosts)] : []),
      ...(items.ingress.some(deniesAllOfTcp) && selected.some(hasOpenSsh) ? [SSH_STAYS_OPEN] : []),
    ],
  };
}

function deniesAllOfTcp({ verdict, ports }: CompiledItem): boolean {
  return (
    verdict === 'deny' &&
    toPortRanges(ports).some((each) => [0, TCP].includes(each.protocol) && hasAllPorts(each))
  );
}

function selectsNoHost(hosts: readonly Host[]): RuleWarning {
  const known = hosts.map(({ name, labels }) =>
    labels.length === 0 ? name : `${name} (${labels.join(', ')})`,
  );
  return {
    kind: 'selects-nothing',
    message: `selects no running host, so it closes nothing; there are: ${known.join(', ')}`,
  };
}
