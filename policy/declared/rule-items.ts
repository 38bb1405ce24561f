/** Turns the items of a label into those of a rule. */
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

/** Returns items for containers whose names have dots, like DNS names. Docker resolves such a name to the container. */
export function containerItems(items: readonly PeerItem[]): PeerItem[] {
  return items.flatMap(({ name, ...ports }) =>
    name?.matchName === undefined
      ? []
      : { ...ports, endpoints: [{ matchLabels: { [NAME_LABEL]: name.matchName } }] },
  );
}
