/**
 * Warns at `weir policy import` if a rule leaves its containers unable to resolve DNS names. Egress rules turn on
 * default deny, which also blocks DNS queries unless a rule allows them. For example, a rule with only `toFQDNs` allows
 * the addresses of a name that its containers cannot look up. Each warning comes with a rule that would fix it.
 */
import { UDP } from '../../base/core/index.ts';
import type { CompiledItem, CompiledPolicy, CompiledRule } from '../resolve/compiled-policy.ts';
import { exampleName, selectorName, selectsName } from '../resolve/dns-name.ts';
import { PEER_ANY, PEER_WORLD, type PortSet, entryCovers } from '../resolve/entry.ts';
import { type Peer, type PolicyContext, isOutside } from '../resolve/isolation.ts';
import { RuleIndex } from '../resolve/rule-index.ts';
import type { RuleWarning, UsedIdentity } from './rule-warning.ts';
import type { EgressItem, NameSelector, PortSpec, Rule } from '../rule.ts';
import { matchingPeer } from '../resolve/selector.ts';

const DNS: PortSet = { protocol: UDP, port: 53, portBits: 16 };
const PORTS: PortSpec[] = [
  { port: '53', protocol: 'UDP' },
  { port: '53', protocol: 'TCP' },
];
const ALLOW_DNS: EgressItem = { toEntities: ['world'], toPorts: [{ ports: PORTS }] };
/** The most names that a warning lists. */
const MAX_SHOWN = 3;

/** What the rules for an endpoint say about DNS. */
interface Queries {
  /** Whether a rule explicitly allows or denies DNS. */
  isMentioned: boolean;
  /** Selectors of the names that need no further rule. */
  covered: ReadonlySet<string>;
}

/**
 * Finds endpoints whose egress policy blocks DNS. Docker's embedded DNS server resolves container names itself, but
 * forwards other queries from the container's network namespace, where egress policy applies.
 */
export class NameResolution {
  readonly #context: PolicyContext;
  readonly #rules: readonly CompiledRule[];
  readonly #bySubject = new Map<Peer, Queries>();

  constructor({ rules }: CompiledPolicy, context: PolicyContext) {
    this.#context = context;
    this.#rules = rules;
  }

  /**
   * Returns a warning if the endpoints of a rule cannot resolve its DNS names, or any external name. `subjects` are the
   * identities on this host that the rule selects. If there are none, an invented one is checked.
   */
  check(rule: CompiledRule, subjects: readonly UsedIdentity[]): RuleWarning[] {
    if (this.#context.mode === 'never') return [];
    const { endpointSelector = {}, egress = [] } = rule.rule;
    const names = egress.flatMap(({ toFQDNs = [] }) => toFQDNs);
    const restricts =
      rule.enforces.egress && rule.items.egress.some((item) => isAllow(item) && hasPeers(item));
    if (names.length === 0 && !restricts) return [];
    const external = subjects.filter(({ internal }) => !internal);
    const checked = subjects.length === 0 ? [matchingPeer(endpointSelector)] : external;
    const all = checked
      .filter((peer) => rule.subject.matches(peer))
      .map((peer) => this.#allowedQueries(peer));
    const missing = names.filter((name) => all.some(({ covered }) => !overlaps(covered, selectorName(name))));
    if (missing.length > 0) return [namesWarning(rule.rule, missing)];
    if (!restricts || isSuggested(rule.rule) || all.every(({ isMentioned }) => isMentioned)) return [];
    const message = 'its containers cannot resolve external names: no rule allows DNS to the world';
    return [{ kind: 'no-name-resolution', message, fix: { endpointSelector, egress: [ALLOW_DNS] } }];
  }

  #allowedQueries(subject: Peer): Queries {
    const known = this.#bySubject.get(subject);
    if (known !== undefined) return known;
    const rules = RuleIndex.of(this.#rules).selecting(subject);
    const isEnforced = this.#context.mode === 'always' || rules.some(({ enforces }) => enforces.egress);
    const items = rules.flatMap(({ items }) => items.egress).filter(isForDnsServer);
    const covered = new Set(isEnforced ? items.flatMap(({ dns }) => dns ?? '*') : ['*']);
    const queries = { isMentioned: rules.some(namesDnsInRule), covered };
    this.#bySubject.set(subject, queries);
    return queries;
  }
}

/** Whether a rule is from `weir policy suggest`, which omits DNS only for containers that have not used it. */
function isSuggested({ labels = [] }: Rule): boolean {
  return labels.some((label) => /^(unspec:)?suggested=/.test(label));
}

function namesWarning(
  { endpointSelector = {}, enableDefaultDeny }: Rule,
  missing: NameSelector[],
): RuleWarning {
  const byText = new Map(missing.map((name) => [selectorName(name), name]));
  const more = byText.size > MAX_SHOWN ? ` and ${byText.size - MAX_SHOWN} more` : '';
  const shown = [...byText.keys()].slice(0, MAX_SHOWN).join(', ') + more;
  const egress = [{ toPorts: [{ ports: PORTS, rules: { dns: [...byText.values()] } }] }];
  return {
    kind: 'no-name-resolution',
    message: `its containers cannot resolve ${shown}: toFQDNs needs a rule that allows the DNS queries`,
    fix: { endpointSelector, egress, ...(enableDefaultDeny?.egress === false && { enableDefaultDeny }) },
  };
}

/** Whether a selector has names in common with any of the others. */
function overlaps(others: ReadonlySet<string>, selector: string): boolean {
  if (others.has(selector)) return true;
  const example = exampleName(selector);
  return [...others].some(
    (other) => selectsName(other, example) || selectsName(selector, exampleName(other)),
  );
}

/** Whether a rule mentions DNS. `toRequires` counts too: it excludes the world, because only endpoints can match it. */
function namesDnsInRule({ items, requires }: CompiledRule): boolean {
  return requires.egress.length > 0 || items.egress.some(namesDns);
}

/** Whether the item covers port 53 explicitly, or all ports of external peers. */
function namesDns(item: CompiledItem): boolean {
  const ports = item.ports.filter((set) => entryCovers(set, DNS));
  const { ids, ranges } = item.peers;
  if (ports.length === 0) return false;
  if (item.verdict === 'deny') return item.dns !== undefined || ids.some(isWorld);
  const isExternal = ranges.length > 0 || ids.some((id) => id === PEER_ANY || isOutside(id));
  return isExternal || (hasPeers(item) && ports.some(({ portBits }) => portBits > 0));
}

/** Whether an item is meant for the DNS server. Unlike in `namesDns`, all ports of only some addresses do not count. */
function isForDnsServer(item: CompiledItem): boolean {
  const { ids, ranges } = item.peers;
  const hasPort = item.ports.some((set) => set.portBits > 0 && entryCovers(set, DNS));
  return namesDns(item) && (hasPort || ids.some(isWorld) || ranges.some(({ cidr }) => cidr.endsWith('/0')));
}

function isWorld(id: number): boolean {
  return id === PEER_ANY || id === PEER_WORLD;
}

function isAllow({ verdict }: CompiledItem): boolean {
  return verdict === 'allow';
}

function hasPeers({ peers }: CompiledItem): boolean {
  const { ids, selectors, ranges, allOnNetwork, allEndpoints } = peers;
  return ids.length + selectors.length + ranges.length > 0 || allOnNetwork || allEndpoints;
}
