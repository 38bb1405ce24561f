/**
 * The additional entries of a container on one of Docker's own bridges (bpf/lib/bridge/).
 *
 * An entry for PEER_OPEN says that no rule restricts a direction. The bridge then carries all that it would without weir.
 * The entries for PEER_HIDDEN apply to clients whose address Docker has replaced. Such a client counts as the world, but
 * could be any address or host that a rule denies. The entity `hidden` allows only these clients.
 */
import { RESERVED } from '../../base/identity/index.ts';
import type { CompiledItem, CompiledRule } from './compiled-policy.ts';
import { type Direction, EntryTable, PEER_HIDDEN, PEER_OPEN, type PolicyEntry } from './entry.ts';

/**
 * Returns the entries of a direction with the additional ones. `rules` are those of the container. `isRestricted` says that
 * the direction has default deny or rules on requests.
 */
export function withBridgeEntries(
  entries: readonly PolicyEntry[],
  direction: Direction,
  rules: readonly CompiledRule[],
  isRestricted: boolean,
): PolicyEntry[] {
  if (!isRestricted && !rules.some((rule) => restricts(rule, direction)))
    return [
      ...entries,
      { direction, peer: PEER_OPEN, protocol: 0, port: 0, portBits: 0, verdict: 'allow', rule: 0 },
    ];
  if (direction === 'egress') return [...entries];
  const denials = rules.flatMap(({ items, authenticated, number: rule }) =>
    [...items.ingress.filter(deniesMachines), ...authenticated.ingress.filter(authenticatesAddresses)]
      .flatMap(({ ports }) => ports)
      .map((ports): PolicyEntry => ({ direction, peer: PEER_HIDDEN, ...ports, verdict: 'deny', rule })),
  );
  const isOfHidden = ({ peer }: PolicyEntry): boolean => peer === PEER_HIDDEN;
  return [
    ...entries.filter((entry) => !isOfHidden(entry)),
    ...new EntryTable([...entries.filter(isOfHidden), ...denials]).list(),
  ];
}

function restricts({ rule, items, authenticated }: CompiledRule, direction: Direction): boolean {
  if (rule.isDefault === true) return false;
  return authenticated[direction].length > 0 || items[direction].some(({ verdict }) => verdict === 'deny');
}

function deniesMachines({ verdict, peers }: CompiledItem): boolean {
  const isHost = (id: number): boolean => id === RESERVED.host || id === RESERVED['remote-node'];
  return verdict === 'deny' && (peers.ranges.length > 0 || peers.ids.some(isHost));
}

/** No address outside is ever authenticated, so an item that requires this of a range denies that range. */
function authenticatesAddresses({ authentication, peers }: CompiledItem): boolean {
  return authentication !== 'disabled' && peers.ranges.length > 0;
}
