/**
 * The entities that weir has beside Cilium's, and where each can stand. Labels and policy files share these checks.
 *
 * - `internet`: the public addresses, without the site's own (resolve/internet.ts).
 * - `hidden`: the clients whose address Docker has replaced (resolve/bridges.ts).
 * - `broadcast`: the copies of a broadcast or multicast datagram, whoever the other end is.
 */
import type { EgressItem, Entity, IngressItem, Rule } from './rule.ts';

export const OWN_ENTITIES: readonly Entity[] = ['internet', 'hidden', 'broadcast'];

export type Refusal = [problem: string, hint: string];

/** Returns the entities of `OWN_ENTITIES` that a rule names. */
export function ownEntitiesIn({ ingress, ingressDeny, egress, egressDeny }: Rule): Entity[] {
  return [ingress, ingressDeny, egress, egressDeny]
    .flatMap((items: (IngressItem & EgressItem)[] = []) => items)
    .flatMap((item) => item.fromEntities ?? item.toEntities ?? [])
    .filter((entity) => OWN_ENTITIES.includes(entity));
}

/** Returns why an item cannot have an entity; undefined if it can. */
export function entityRefusal(
  entity: Entity | undefined,
  direction: 'ingress' | 'egress',
  { toPorts = [], icmps, authentication }: Pick<IngressItem, 'toPorts' | 'icmps' | 'authentication'>,
): Refusal | undefined {
  if (entity !== 'hidden' && entity !== 'broadcast') return undefined;
  if (entity === 'hidden' && direction === 'egress')
    return ['"hidden" stands for clients, so it is possible in ingress only', 'write host or world'];
  // The datapath looks up neither the rules on requests nor the authentication for these peers.
  if (authentication !== undefined || toPorts.some(({ ports: _, ...rest }) => Object.keys(rest).length > 0))
    return [`"${entity}" takes only ports`, 'for rules on requests or authentication, write another peer'];
  const hasUdp = toPorts.every(({ ports }) => ports.some(({ protocol }) => /UDP|ANY/.test(protocol)));
  return entity === 'broadcast' && (icmps !== undefined || !hasUdp)
    ? ['"broadcast" has only ports of UDP', 'write it as in broadcast:5353/udp']
    : undefined;
}

/** Returns why the host firewall cannot have an entity; undefined if it can. */
export function firewallRefusal(entity: string | undefined): Refusal | undefined {
  return OWN_ENTITIES.some((each) => each === entity)
    ? [`the host firewall has no peer "${entity}"`, 'write world, or addresses such as 192.168.0.0/16']
    : undefined;
}
