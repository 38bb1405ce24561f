/**
 * Finds out for `weir policy trace` which ends of a connection use one of Docker's own bridges. There weir only applies
 * rules, and Docker still isolates the networks. So a connection that the rules allow may fail, and the trace says so.
 */
import { RESERVED } from '../../base/identity/index.ts';
import { hasPolicy, isOtherMachine, type Peer } from '../resolve/isolation.ts';
import { LabelIndex } from '../resolve/label-index.ts';
import type { BridgePath, TraceQuery } from './query.ts';
import type { TracePeers } from './trace-peers.ts';

type Facts = Pick<TraceQuery, 'client' | 'side' | 'internalNetworks'>;

const NO_BRIDGE: BridgePath = { egress: false, ingress: false };
const ISOLATION = 'it isolates a bridge from other networks';

function networksOf(peer: Peer): string[] {
  return hasPolicy(peer) ? [...LabelIndex.of(peer.labels).networks] : [];
}

/** `network` is that of the destination address. Without it, the one that the source most likely reaches is assumed. */
export function findBridgePath(
  { source, destination, context }: TracePeers,
  facts: Facts = {},
  network?: string,
): BridgePath {
  if (facts.client === 'hidden') return { egress: false, ingress: true, isHidden: true };
  // A trace of one side has its other end on another host, whose bridges may have the same names.
  if (facts.client === 'known' || facts.side !== undefined) return NO_BRIDGE;
  const isBridge = (name: string): boolean => context.isBridge?.(name) === true;
  const [from, to] = [networksOf(source), network === undefined ? networksOf(destination) : [network]];
  if (!from.some(isBridge) && !to.some(isBridge)) return NO_BRIDGE;
  if (from.length === 0) {
    const caveat = 'other machines usually reach only the ports that it publishes';
    return { egress: false, ingress: true, ...(source.id !== RESERVED.host && { caveat }) };
  }
  return to.length > 0
    ? betweenContainers(from, to, isBridge)
    : toMachine(from, destination, facts, isBridge);
}

function toMachine(
  from: string[],
  destination: Peer,
  facts: Facts,
  isBridge: (name: string) => boolean,
): BridgePath {
  const exits = from.filter((name) => facts.internalNetworks?.has(name) !== true);
  const isInternal = exits.length === 0;
  const caveat =
    isInternal && isOtherMachine(destination.id) ? 'nothing leaves an internal bridge' : undefined;
  return { egress: isInternal || exits.some(isBridge), ingress: false, caveat };
}

function betweenContainers(from: string[], to: string[], isBridge: (name: string) => boolean): BridgePath {
  const shared = to.filter((name) => from.includes(name));
  if (shared.some(isBridge))
    return { egress: true, ingress: true, caveat: 'a bridge carries it unless it has icc=false' };
  if (!from.every(isBridge) && !to.every(isBridge)) return NO_BRIDGE;
  const [egress, ingress] = [from.some(isBridge), to.some(isBridge)];
  return { egress, ingress, isHidden: !egress, isCut: !ingress, caveat: ISOLATION };
}

/** Returns what the reason of a verdict must add about the path. */
export function bridgeNotes({ isHidden, caveat }: BridgePath, isDenied: boolean): string[] {
  return [
    ...(isHidden === true
      ? [
          'the client is hidden by Docker, so it counts as world and as hidden, and every deny of an address or host applies',
        ]
      : []),
    ...(caveat === undefined || isDenied ? [] : [`weir's rules let it pass, and Docker decides: ${caveat}`]),
  ];
}
