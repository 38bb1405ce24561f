/**
 * The advice of allowance.ts as an entry for the lists of `weir protect`, which `weir review` adds. It differs from the
 * item of a label in its peer and port: they are those that the review shows, such as `db@shop` and `5432/tcp`. So the
 * entry equals the one that learning would add, and can allow a ping or QUIC too.
 */
// past the index: see peers.ts
import type { api } from '../../base/core/index.ts';
import type { Direction } from '../resolve/entry.ts';
import { findAllowance, intendedFlow, isDnsName } from './allowance.ts';
import { openedByPort, openedEntity, openedRequests, openedSites } from './also-opens.ts';

export interface ListTarget {
  peer: string;
  /** Such as `443/tcp` or `icmp`; empty for all. */
  port: string;
  /** The server's DNS name, if the entry does not check it in the SNI or the HTTP host. */
  uncheckedName?: string;
}

export interface ListAdvice {
  entry: string;
  /** What it allows besides the flow. Each text completes "It also opens …". */
  alsoOpens: string[];
}

export function connectionEntry({ peer, port }: ListTarget): string {
  return port === '' ? peer : `${peer}${port === 'icmp' ? '/' : ':'}${port}`;
}

/** Returns the entry that allows the connection of a flow, with all its requests. */
export function adviseConnection({ request: _request, ...flow }: api.Flow, target: ListTarget): ListAdvice {
  return { entry: connectionEntry(target), alsoOpens: listOpened(flow, target) };
}

/** Returns the entry that allows only the request of a flow, if it has one; or the reason why no list can. */
export function adviseRequest(
  flow: api.Flow,
  direction: Direction,
  target: ListTarget,
): ListAdvice | { reason: string } {
  if (flow.request === undefined) return adviseConnection(flow, target);
  const { item, ruleItems, reason } = findAllowance(flow, direction);
  if (item === undefined || ruleItems.length === 0)
    return { reason: reason ?? `only its label can allow that: add ${item} to weir.${direction}` };
  return { entry: item.replace(/^\S+/, () => connectionEntry(target)), alsoOpens: listOpened(flow, target) };
}

function listOpened(flow: api.Flow, { peer, uncheckedName }: ListTarget): string[] {
  const [intended, name] = [intendedFlow(flow), isDnsName(peer) ? peer : undefined];
  return [
    ...openedEntity(peer),
    ...(uncheckedName === undefined ? openedByPort(intended, name) : openedSites(uncheckedName)),
    ...openedRequests(intended, name !== undefined),
  ];
}
