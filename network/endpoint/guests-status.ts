/**
 * Builds the line `guests` of `weir status`. weir cannot tell their packets apart, so the rules in a guest's labels
 * also restrict the owner (guests.ts). This line warns about that, since nothing in the owner's own labels shows it.
 */
import { type api, describeError } from '../../base/core/index.ts';
import { checkRestriction, POLICY_KEYS, type Presets } from '../../policy/index.ts';
import type { Container } from './contract.ts';
import type { GuestRule, Guests } from './guests.ts';

/** Names a container that the rules of a guest restrict. Returns undefined if there is none. */
export function guestsStatus(
  guests: Guests,
  containers: readonly Container[],
  presets: Presets,
): api.Component | undefined {
  const lines = containers.flatMap((owner) =>
    guests.rulesOn(owner).map((rule) => guestLine(rule, owner, presets)),
  );
  const [first, ...others] = new Set(lines);
  if (first === undefined) return undefined;
  return { state: 'warning', message: first + (others.length > 0 ? ` (and ${others.length} more)` : '') };
}

function guestLine({ guest, direction, text }: GuestRule, owner: Container, presets: Presets): string {
  const label = `the label ${POLICY_KEYS[direction]} of ${guest.name}`;
  try {
    checkRestriction(direction, text, 'label', presets);
    return `${label} also restricts ${owner.name}, whose network it uses`;
  } catch (error) {
    return `${label} denies all ${direction} of ${owner.name}, whose network it uses: ${describeError(error)}`;
  }
}
