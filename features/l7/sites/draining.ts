/** Keeps the open connections of a name that is not opened any more, for example because its secret is deleted. */
import { treatName } from '../../../policy/index.ts';
import type { Slot } from '../engine.ts';
import type { SecretValues } from './secret-values.ts';

type Draining = NonNullable<Slot['draining']>;

/** The oldest names of a slot are forgotten first. */
const MAX_DRAINING = 256;

/** Returns the names for which a new connection to the same address would pass unopened, so they allow nothing more. */
export function drainingSites(slot: Slot, former: Slot | undefined, secrets: SecretValues): Draining {
  const opened = (former?.sites ?? []).flatMap(({ names, origin }) =>
    origin === undefined || Object.keys(origin).length > 0 ? [] : names,
  );
  const passes = (name: string): boolean =>
    [slot.egress, slot.ingress].every(
      (side) =>
        side === undefined ||
        (side.filter.kind === 'tls' && treatName(side.filter, name, secrets.namesOf).action === 'pass'),
    );
  return [...(former?.draining ?? []), ...opened]
    .filter(({ name }) => passes(name))
    .map(({ name, addresses = [] }) => ({
      name,
      addresses: addresses.filter((address) => slot.unopenedAt?.includes(address) ?? true),
    }))
    .filter(({ addresses }) => addresses.length > 0)
    .slice(-MAX_DRAINING);
}
