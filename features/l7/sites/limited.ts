/** Finds the requests that a further item of the client's `weir.egress` may not allow. */
import { allowsEveryRequest, treatName } from '../../../policy/index.ts';
import type { Slot, SlotSide } from '../engine.ts';

/** Returns the field for the requests of a side; with `name`, for those inside its TLS. */
export function limitField(side: SlotSide, name?: string): Pick<SlotSide, 'isLimited'> {
  return side.isLimited === true || limitsRequests(side, name) ? { isLimited: true } : {};
}

function limitsRequests({ filter }: SlotSide, name: string | undefined): boolean {
  if (filter.limits === undefined) return false;
  if (filter.kind === 'http') return !allowsEveryRequest(filter.layers.slice(-filter.limits));
  if (filter.kind === 'kafka' || name === undefined) return true;
  const treatment = treatName({ ...filter, layers: filter.layers.slice(-filter.limits) }, name);
  return treatment.action === 'open' && !allowsEveryRequest(treatment.filter.layers);
}

export function asLimited(slot: Slot): Slot {
  return slot.egress === undefined ? slot : { ...slot, egress: { ...slot.egress, isLimited: true } };
}
