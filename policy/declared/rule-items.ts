/**
 * Converts one parsed element of the label `weir.ingress` or `weir.egress`, such as `db:5432`, into an element of a
 * rule's `ingress` or `egress` list in Cilium's format. Both are called "items". After this step, the same code
 * enforces labels and imported policy files.
 */
import { NAME_LABEL } from '../../base/identity/index.ts';
import type { EgressItem, IngressItem } from '../rule.ts';
import { withListedNames } from './listed-names.ts';
import type { PeerItem } from './peer-text.ts';

export function ingressItem({ endpoints, cidr, set, entity, toPorts, icmps }: PeerItem): IngressItem {
  return {
    ...(endpoints && { fromEndpoints: endpoints }),
    ...(cidr !== undefined && { fromCIDR: [cidr] }),
    ...(set !== undefined && { fromSets: [set] }),
    ...(entity && { fromEntities: [entity] }),
    ...(toPorts && { toPorts }),
    ...(icmps && { icmps }),
  };
}

export function egressItem({ endpoints, cidr, entity, name, toPorts, icmps, preset }: PeerItem): EgressItem {
  return {
    ...(preset !== undefined && { preset }),
    ...(endpoints && { toEndpoints: endpoints }),
    ...(cidr !== undefined && { toCIDR: [cidr] }),
    ...(entity && { toEntities: [entity] }),
    ...(name && { toFQDNs: [name] }),
    ...(toPorts && { toPorts }),
    ...(icmps && { icmps }),
  };
}

/**
 * Returns, for each item with an exact DNS name, an item for the container of that name. A container's name can have
 * dots, and Docker then resolves it to the container, which a rule on DNS names would not match.
 */
export function containerItems(items: readonly PeerItem[]): PeerItem[] {
  return items.flatMap(({ name, ...ports }) =>
    name?.matchName === undefined
      ? []
      : { ...ports, endpoints: [{ matchLabels: { [NAME_LABEL]: name.matchName } }] },
  );
}

/** Returns the items of an egress list, followed by those for its DNS queries. */
export function egressItems(items: readonly PeerItem[]): EgressItem[] {
  return [...items.map(egressItem), ...queryItems(items)];
}

/** Like `egressItems`, but with the checks of SNI and `Host` for each DNS name that lacks `any-name`. */
export function checkedEgressItems(items: readonly PeerItem[]): EgressItem[] {
  const { checked = [], unchecked = [] } = Object.groupBy(items, ({ isUnchecked }) =>
    isUnchecked ? 'unchecked' : 'checked',
  );
  return [
    ...withListedNames([...checked.map(egressItem), ...queryItems(items)]),
    ...unchecked.map(egressItem),
  ];
}

/**
 * Returns items for the DNS queries that a list needs: those for its DNS names, and all queries if it contains `world`,
 * `internet`, or `all` with a port.
 */
function queryItems(items: readonly PeerItem[]): EgressItem[] {
  const dns = items.flatMap(({ name }) => name ?? []);
  const ports = (['UDP', 'TCP'] as const).map((protocol) => ({ port: '53', protocol }));
  const isWorld = items.some(
    ({ entity, toPorts, icmps }) =>
      entity === 'world' || entity === 'internet' || (entity === 'all' && (toPorts ?? icmps) !== undefined),
  );
  const queries: EgressItem[] = [];
  if (dns.length > 0) queries.push({ toPorts: [{ ports, rules: { dns } }] });
  // The DNS server can be this host, so the world alone is not enough.
  if (isWorld) queries.push({ toEntities: ['world', 'host'], toPorts: [{ ports }] });
  return queries;
}
