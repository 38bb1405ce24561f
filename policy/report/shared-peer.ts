/** Compares the peers of two items by their text, whichever endpoints exist. */
import { cidrContains, parseCidr } from '../../base/core/index.ts';
import { NETWORK_LABEL } from '../../base/identity/index.ts';
import { exampleName, selectorName, selectsName } from '../resolve/dns-name.ts';
import { namesCluster, selectorRequirements } from '../resolve/selector.ts';
import type { CidrRange, EgressItem, Entity, IngressItem, LabelSelector } from '../rule.ts';

type Item = IngressItem & EgressItem;

interface Peers {
  endpoints: LabelSelector[];
  ranges: CidrRange[];
  entities: Entity[];
  names: string[];
}

/** Whether `outer` surely includes one of the peers that `inner` lists. */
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

/** A selector without a network is limited to those of the subject, so it does not include one with a network. */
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
