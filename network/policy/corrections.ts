/**
 * Warns the user when an upgrade of weir has changed the effect of a policy rule that was imported earlier. Without
 * that, traffic that an unchanged rule used to allow could be denied with no explanation.
 *
 * `CORRECTIONS` lists each such change of weir, with a test for the rules that it affects. `weir status` warns about
 * these rules until the user imports them again. The rules themselves are not modified.
 */
import { clusterDnsSelectors } from '../../policy/index.ts';
import type { Rule } from '../../policy/index.ts';

/**
 * The version of the rules' semantics. It is stored with the policy, so that the next agent knows how the rules were
 * understood when they were imported. Increase it when weir starts to enforce an existing rule differently, and add an
 * entry to `CORRECTIONS`.
 */
export const MEANING = 2;

/** One entry of a rule's `ingress` or `egress` list. */
type Item = NonNullable<Rule['ingress']>[number] & NonNullable<Rule['egress']>[number];

const MAX_LISTED = 10;

interface Correction {
  /** The first `MEANING` that includes this correction. */
  since: number;
  concerns(rule: Rule, all: readonly Rule[]): boolean;
  text: string;
}

const MAY_DENY_MORE = 'may deny more than in the version that imported the policy: ';
const CORRECTIONS: readonly Correction[] = [
  {
    since: 1,
    concerns: restrictsOtherPeers,
    text: `${MAY_DENY_MORE}fromRequires and toRequires also restrict entities, CIDRs and entries without a peer`,
  },
  {
    since: 1,
    concerns: namesClusterDns,
    text: "may match more than in the version that imported the policy: kube-dns means the container's DNS servers",
  },
  {
    since: 2,
    concerns: (rule) =>
      rulePorts(rule).some(({ rules }) => rules?.http?.some(({ path = '' }) => hasInnerWildcard(path))),
    text: `${MAY_DENY_MORE}a wildcard in a path reaches into the query only at the end, and [^/]+ does not match %2F`,
  },
  {
    since: 2,
    concerns: (rule) =>
      rulePorts(rule).some(({ serverNames = [], rules }) => serverNames.length > 0 && !rules?.http),
    text: `${MAY_DENY_MORE}serverNames allows only TLS`,
  },
  {
    since: 2,
    concerns: (rule) =>
      rulePorts(rule).some(({ rules }) => rules?.kafka?.some(({ role }) => role === 'produce')),
    text: `${MAY_DENY_MORE}to commit offsets in a transaction, a Kafka client needs the role consume for their topics`,
  },
];

/** Returns the rules whose meaning has changed since the policy was stored with `meaning`, each with the explanations. */
export function correctedRules(rules: readonly Rule[], meaning = 0): Map<Rule, string[]> {
  const newer = CORRECTIONS.filter(({ since }) => since > meaning);
  const textsOf = (rule: Rule): string[] =>
    newer.flatMap((each) => (each.concerns(rule, rules) ? each.text : []));
  return new Map(rules.map((rule) => [rule, textsOf(rule)] as const).filter(([, texts]) => texts.length > 0));
}

/** Returns the warning about those of `rules` that are in `corrected`, or undefined if there is none. */
export function correctionWarning(
  rules: readonly Rule[],
  corrected: ReadonlyMap<Rule, readonly string[]>,
): string | undefined {
  if (corrected.size === 0) return undefined;
  const warnings = CORRECTIONS.flatMap(({ text }) => {
    const numbers = rules.flatMap((rule, at) => (corrected.get(rule)?.includes(text) ? at + 1 : []));
    if (numbers.length === 0) return [];
    const listed = `${numbers.slice(0, MAX_LISTED).join(', ')}${numbers.length > MAX_LISTED ? ' and more' : ''}`;
    return `${numbers.length === 1 ? 'rule' : 'rules'} ${listed} ${text}`;
  });
  if (warnings.length === 0) return undefined;
  return `${warnings.join('; ')} (check with \`weir policy trace\`, then import these rules again to confirm them)`;
}

function rulePorts({ ingress = [], egress = [] }: Rule): NonNullable<Item['toPorts']> {
  return [...ingress, ...egress].flatMap(({ toPorts = [] }) => toPorts);
}

/** Whether the path part of a pattern can match `?` or `%` other than by a final `.*`. */
function hasInnerWildcard(pattern: string): boolean {
  const [path = '', query] = pattern.split(String.raw`\?`);
  const inner = query === undefined ? path.replace(/\.\*\$?$/, '') : path;
  return /[.%]|\[\^|\[[^\]]*[?:]|\\[SWD]/.test(inner.replaceAll(/\\[^SWD]/g, ''));
}

/**
 * Whether a rule has `fromRequires` or `toRequires`, and may select a container for which some rule allows peers without
 * an endpoint selector, such as entities or CIDRs.
 */
function restrictsOtherPeers(rule: Rule, all: readonly Rule[]): boolean {
  return (['ingress', 'egress'] as const).some((direction) => {
    const has = (each: Rule, test: (item: Item) => boolean): boolean =>
      ((each[direction] ?? []) as Item[]).some(test);
    return (
      has(rule, hasRequirement) &&
      all.some((other) => has(other, allowsWithoutSelector) && canOverlap(rule, other))
    );
  });
}

function namesClusterDns({ egress = [], egressDeny = [] }: Rule): boolean {
  return [...egress, ...egressDeny].some((item) => clusterDnsSelectors(item).length > 0);
}

function hasRequirement({ fromRequires, toRequires }: Item): boolean {
  return (fromRequires ?? toRequires ?? []).length > 0;
}

function allowsWithoutSelector(item: Item): boolean {
  const entities = item.fromEntities ?? item.toEntities;
  if (entities !== undefined) return entities.some((entity) => entity !== 'none');
  const others =
    item.fromCIDR ?? item.toCIDR ?? item.fromCIDRSet ?? item.toCIDRSet ?? item.toPorts ?? item.icmps;
  return (item.fromEndpoints ?? item.toEndpoints) === undefined && (others ?? []).length > 0;
}

/**
 * Whether both rules may select the same container. A container has one value for each label, but can have several
 * networks.
 */
function canOverlap(first: Rule, second: Rule): boolean {
  const others = new Map(Object.entries(second.endpointSelector?.matchLabels ?? {}));
  return Object.entries(first.endpointSelector?.matchLabels ?? {}).every(
    ([key, value]) => key === 'weir:network' || (others.get(key) ?? value) === value,
  );
}
