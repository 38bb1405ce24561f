/** Moves the ranges of a host into the cluster that it creates or joins. */
import { isDeepStrictEqual } from 'node:util';
import { UserError } from '../../base/core/index.ts';
import type { Store } from '../../base/kvstore/index.ts';
import { isRange, isSameRange, overlaps, spanText } from './range.ts';
import { type Change, readChange, isReservation, PREFIX } from './table.ts';

/** Rejects with UserError FLOATING_EXISTS if a range or an address of this host has another meaning in the cluster. */
export async function requireJoinable(local: Store, shared: Store): Promise<void> {
  const own = (await local.list(PREFIX)).map(readChange);
  const theirs = own.length === 0 ? [] : (await shared.list(PREFIX)).map(readChange);
  for (const entry of own) for (const other of theirs) requireCompatible(entry, other);
}

/** Writes the entries of this host that the cluster lacks or has deleted. */
export async function shareRanges(local: Store, shared: Store): Promise<void> {
  for (const { key, value } of await local.list(PREFIX)) {
    const found = await shared.get(key);
    if (found === undefined || readChange(found).value === undefined)
      await shared.compareAndSwap(key, value, found?.revision ?? 0);
  }
}

function requireCompatible({ key, value: own }: Change, { key: otherKey, value: other }: Change): void {
  const refusal = (message: string): UserError =>
    new UserError('FLOATING_EXISTS', message, {
      hint: `stop its services on this host, and run \`weir floating delete ${key.split('/').at(-1)}\``,
    });
  if (isRange(own) && isRange(other) && (key === otherKey ? !isSameRange(own, other) : overlaps(own, other)))
    throw refusal(
      `range ${own.name} of this host conflicts with range ${other.name} of the cluster, ${spanText(other)} by ${other.announce}`,
    );
  if (key === otherKey && isReservation(own) && isReservation(other) && !isDeepStrictEqual(own, other))
    throw refusal(
      `the floating address of service ${own.service} belongs to service ${other.service} on network ${other.network} in the cluster`,
    );
}
