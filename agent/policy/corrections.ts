/** Finds stored rules that this version enforces differently than the version that has stored them. */
import { clusterDnsOf } from '../../policy/index.ts';
import type { Rule } from '../../policy/index.ts';

/** Stored with the policy. Increase it when a rule gets another meaning, and find such rules in `correctedRules`. */
export const MEANING = 1;

type Item = NonNullable<Rule['ingress']>[number] & NonNullable<Rule['egress']>[number];

const MAX_LISTED = 10;
const CORRECTIONS: readonly { concerns: (rule: Rule) => boolean; text: string }[] = [
  {
    concerns: ({ ingress = [], egress = [] }) => ([...ingress, ...egress] as Item[]).some(hasRequirement),
    text:
      'may deny more than in the version that imported the policy: ' +
      'fromRequires and toRequires also restrict entities, CIDRs and items without a peer',
  },
  {
    concerns: namesClusterDns,
    text: "may match more than in the version that imported the policy: kube-dns means the container's DNS servers",
  },
];

/** Returns the rules that have another meaning than they had when the policy was stored with `meaning`. */
export function correctedRules(rules: readonly Rule[], meaning = 0): Rule[] {
  if (meaning >= MEANING) return [];
  const corrected = (['ingress', 'egress'] as const).flatMap((direction) => {
    const having = (test: (item: Item) => boolean): Rule[] =>
      rules.filter((rule) => ((rule[direction] ?? []) as Item[]).some(test));
    const allowing = having(allowsWithoutSelector);
    return having(hasRequirement).filter((rule) => allowing.some((other) => canOverlap(rule, other)));
  });
  return [...new Set([...corrected, ...rules.filter(namesClusterDns)])];
}

/** Returns the warning about those of `rules` that are in `corrected`, or undefined if there is none. */
export function correctionWarning(rules: readonly Rule[], corrected: ReadonlySet<Rule>): string | undefined {
  if (corrected.size === 0) return undefined;
  const warnings = CORRECTIONS.flatMap(({ concerns, text }) => {
    const numbers = rules.flatMap((rule, at) => (corrected.has(rule) && concerns(rule) ? at + 1 : []));
    if (numbers.length === 0) return [];
    const listed = `${numbers.slice(0, MAX_LISTED).join(', ')}${numbers.length > MAX_LISTED ? ' and more' : ''}`;
    return `${numbers.length === 1 ? 'rule' : 'rules'} ${listed} ${text}`;
  });
  if (warnings.length === 0) return undefined;
  return `${warnings.join('; ')} (check with \`weir policy trace\`, then import these rules again to confirm them)`;
}

function namesClusterDns({ egress = [], egressDeny = [] }: Rule): boolean {
  return [...egress, ...egressDeny].some((item) => clusterDnsOf(item).length > 0);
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

/** Whether a container may be selected by both rules. It has one value for each label, but several networks. */
function canOverlap(first: Rule, second: Rule): boolean {
  const others = new Map(Object.entries(second.endpointSelector.matchLabels ?? {}));
  return Object.entries(first.endpointSelector.matchLabels ?? {}).every(
    ([key, value]) => key === 'weir:network' || (others.get(key) ?? value) === value,
  );
}
