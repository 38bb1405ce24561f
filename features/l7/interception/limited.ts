/**
 * Keeps the proxy from giving advice that would not work. Its 403 response to a denied request normally suggests an
 * entry for the client's label `weir.egress` that would allow the request. But the container's network or image can
 * have rules too, which only restrict, and which no such entry overrides.
 *
 * This file finds out whether such rules restrict requests, and then marks the client's rules as `isLimited`, which
 * turns the suggestion off.
 *
 * A "slot" has the rules for a connection in two "sides": the client's (egress) and the server's (ingress). A side's
 * `filter` has one "layer" for each source of rules. The last `filter.limits` layers are those that only restrict.
 */
import { allowsEveryRequest, treatName } from '../../../policy/index.ts';
import type { Slot, SlotSide } from '../engine.ts';

/**
 * Returns `{ isLimited: true }` if a further entry might not allow a denied request of this side, and otherwise `{}`.
 * With `name`, it considers the requests inside intercepted TLS to that server name.
 */
export function limitField(side: SlotSide, name?: string): Pick<SlotSide, 'isLimited'> {
  return side.isLimited === true || limitsRequests(side, name) ? { isLimited: true } : {};
}

function limitsRequests({ filter }: SlotSide, name: string | undefined): boolean {
  if (filter.limits === undefined) return false;
  if (filter.kind === 'http') return !allowsEveryRequest(filter.layers.slice(-filter.limits));
  if (filter.kind === 'kafka' || name === undefined) return true;
  const treatment = treatName({ ...filter, layers: filter.layers.slice(-filter.limits) }, name);
  // `open` means that the name is intercepted.
  return treatment.action === 'open' && !allowsEveryRequest(treatment.filter.layers);
}

/** Returns a slot whose denials suggest no entry, for hosts on which the setting `policy-labels` ignores such entries. */
export function asLimited(slot: Slot): Slot {
  return slot.egress === undefined ? slot : { ...slot, egress: { ...slot.egress, isLimited: true } };
}
