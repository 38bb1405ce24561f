/**
 * Sorts the events about the copies of a broadcast or multicast datagram. Every container of the network gets a copy, and
 * most have no socket for it. Such a copy needs no rule, and its denial breaks nothing, so it is no flow either.
 */
import { UDP } from '../../base/core/index.ts';
import { inNetworkNamespace, listeningSockets } from '../../base/kernel/index.ts';
import { EventType, PolicyDirection } from '../../bpf/index.ts';
import type { FlowEvent } from '../event.ts';

/** The ports of a container are read again after this time. */
const KEEP_MS = 1_000;

/** Returns the UDP ports at which the container with an endpoint number receives; undefined if they are unknown. */
export type PortsOf = (endpoint: number) => ReadonlySet<number> | undefined;

type Copy = Pick<
  FlowEvent,
  'type' | 'reason' | 'direction' | 'protocol' | 'destinationEndpoint' | 'destinationPort'
>;

/** Returns what an event is used for: to learn a rule from it, as a flow, or not at all. */
export function useOfCopy(event: Copy, portsOf: PortsOf): 'learn' | 'flow' | 'none' {
  if (event.type === EventType.EVENT_TRACE) return 'flow';
  const isAllowed = event.type === EventType.EVENT_POLICY_VERDICT && event.reason === 0;
  if (event.protocol !== UDP) return isAllowed ? 'none' : 'flow';
  if (isAllowed && event.direction === PolicyDirection.DIRECTION_EGRESS) return 'learn';
  const isWanted = portsOf(event.destinationEndpoint)?.has(event.destinationPort);
  if (isAllowed) return isWanted === true ? 'learn' : 'none';
  return isWanted === false ? 'none' : 'flow';
}

/** `namespaceOf` returns the path of an endpoint's network namespace. */
export function cachedPorts(namespaceOf: (endpoint: number) => string | undefined): PortsOf {
  const known = new Map<number, ReturnType<PortsOf>>();
  let readAt = 0;
  return (endpoint) => {
    if (performance.now() - readAt > KEEP_MS) known.clear();
    if (known.size === 0) readAt = performance.now();
    if (!known.has(endpoint)) known.set(endpoint, portsIn(namespaceOf(endpoint)));
    return known.get(endpoint);
  };
}

function portsIn(namespace: string | undefined): ReturnType<PortsOf> {
  if (namespace === undefined) return undefined;
  try {
    return new Set(
      inNetworkNamespace(namespace, () => listeningSockets('udp')).map(({ local }) => local.port),
    );
  } catch {
    return undefined; // The container has ended, or is still starting.
  }
}
