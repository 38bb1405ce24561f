/**
 * Replaces the names of ports by numbers. A name means the port that the receiving pod declares, which is a label of its
 * identity. So an item is repeated for each number, and requires that label of the subject or of the peer.
 */
import { namedPortKey, POD_SOURCE } from '../../../base/identity/index.ts';
import { ALL_PODS, intersectSelectors, isPortName } from '../../../policy/index.ts';
import type { EgressItem, IngressItem, LabelSelector, PortRule, Rule } from '../../../policy/index.ts';

/** Returns the numbers that identities have for the key of a label. */
type NumbersOf = (key: string) => string[];

interface Numbered {
  /** Selects the pods whose port has this number. */
  owner: LabelSelector;
  toPorts: PortRule[];
}

const NO_DEFAULT_DENY = { ingress: false, egress: false };

/** The rule must have `enableDefaultDeny`, because it may lose all its items. */
export function withPortNumbers(rule: Rule, numbersOf: NumbersOf): Rule[] {
  const { ingress, ingressDeny, egress, egressDeny, endpointSelector = {}, ...shared } = rule;
  const ofEgress = (item: EgressItem): EgressItem[] => [
    ...withoutNames(item),
    ...egressItems(item, numbersOf),
  ];
  const ofIngress = (section: 'ingress' | 'ingressDeny'): Rule[] =>
    (rule[section] ?? []).flatMap((item) =>
      numbered(item, numbersOf).map(({ owner, toPorts }) => ({
        ...shared,
        endpointSelector: intersectSelectors(endpointSelector, owner),
        enableDefaultDeny: NO_DEFAULT_DENY,
        [section]: [{ ...item, toPorts }],
      })),
    );
  const own: Rule = {
    ...rule,
    ...(ingress && { ingress: ingress.flatMap(withoutNames) }),
    ...(ingressDeny && { ingressDeny: ingressDeny.flatMap(withoutNames) }),
    ...(egress && { egress: egress.flatMap(ofEgress) }),
    ...(egressDeny && { egressDeny: egressDeny.flatMap(ofEgress) }),
  };
  return [own, ...ofIngress('ingress'), ...ofIngress('ingressDeny')];
}

/** An item that has only names is left out: without ports it would match all. */
function withoutNames<Item extends IngressItem | EgressItem>(item: Item): Item[] {
  if (item.toPorts === undefined || item.toPorts.length === 0) return [item];
  const toPorts = item.toPorts
    .map((rule) => ({ ...rule, ports: rule.ports.filter(({ port }) => !isPortName(port)) }))
    .filter(({ ports }) => ports.length > 0);
  return toPorts.length === 0 ? [] : [{ ...item, toPorts }];
}

function egressItems(item: EgressItem, numbersOf: NumbersOf): EgressItem[] {
  const { toEndpoints, toEntities, toCIDR, toCIDRSet, toFQDNs, ...rest } = item;
  const isForAll =
    toEntities?.some((each) => each === 'all' || each === 'cluster') ?? !(toCIDR ?? toCIDRSet ?? toFQDNs);
  const pods = toEndpoints ?? (isForAll ? [ALL_PODS] : []);
  if (pods.length === 0) return [];
  return numbered(item, numbersOf).map(({ owner, toPorts }) => ({
    ...rest,
    toEndpoints: pods.map((selector) => intersectSelectors(selector, owner)),
    toPorts,
  }));
}

function numbered({ toPorts = [] }: IngressItem | EgressItem, numbersOf: NumbersOf): Numbered[] {
  const found: Numbered[] = [];
  for (const rule of toPorts) {
    for (const { port: name, protocol: given } of rule.ports.filter(({ port }) => isPortName(port))) {
      for (const protocol of given === 'ANY' ? (['TCP', 'UDP', 'SCTP'] as const) : [given]) {
        const key = namedPortKey(protocol, name);
        for (const port of numbersOf(key)) {
          const owner = { matchLabels: { [`${POD_SOURCE}:${key}`]: port } };
          found.push({ owner, toPorts: [{ ...rule, ports: [{ port, protocol }] }] });
        }
      }
    }
  }
  return found;
}
