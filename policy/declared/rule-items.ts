/**
 * Converts one parsed element of the label `weir.ingress` or `weir.egress`, such as `db:5432`, into an element of a
 * rule's `ingress` or `egress` list in Cilium's format. Both are called "items". After this step, the same code
 * enforces labels and imported policy files.
 */
import { NAME_LABEL } from '../../base/identity/index.ts';
import type { EgressItem, IngressItem } from '../rule.ts';
import type { PeerItem } from './peer-text.ts';

export function ingressItem({ endpoints, cidr, set, entity, toPorts }: PeerItem): IngressItem {
  return {
    ...(endpoints && { fromEndpoints: endpoints }),
    ...(cidr !== undefined && { fromCIDR: [cidr] }),
    ...(set !== undefined && { fromSets: [set] }),
    ...(entity && { fromEntities: [entity] }),
    ...(toPorts && { toPorts }),
  };
}

export function egressItem({ endpoints, cidr, entity, name, toPorts, preset }: PeerItem): EgressItem {
  return {
    ...(preset !== undefined && { preset }),
    ...(endpoints && { toEndpoints: endpoints }),
    ...(cidr !== undefined && { toCIDR: [cidr] }),
    ...(entity && { toEntities: [entity] }),
    ...(name && { toFQDNs: [name] }),
    ...(toPorts && { toPorts }),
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
