/**
 * Finds the entries of block lists that contain an address, for `weir block check`, for traces, and for the check that
 * a change cuts no SSH session. For example, the entries 192.0.2.7 and 192.0.2.0/24 both match 192.0.2.7. It has no
 * side effects.
 */
import type { api } from '../../base/core/index.ts';
import { expiryField } from './boot-time.ts';
import type { Exemptions } from './exemptions.ts';
import type { List } from './list-files.ts';
import { enclosing, type Prefix, prefixText } from './prefix.ts';
import type { Scope } from './scope-text.ts';

export interface Match {
  /** The prefix of the entry, which contains the address that was looked up. */
  outer: Prefix;
  /** Which packets the entry's list drops, as set by `--inbound`, `--ports` and `--set`. */
  scope: Scope;
  entry: api.BlockEntry;
}

/** The state that decides what is blocked: the current one, or the one after a planned change. */
export interface Blocking {
  lists: ReadonlyMap<string, List>;
  exemptions: Exemptions;
}

/** Returns the entries that contain a prefix, the most specific first. */
export function findMatches(prefix: Prefix, lists: Blocking['lists']): Match[] {
  return enclosing(prefix).flatMap((outer) =>
    [...lists].flatMap(([list, { entries, scope }]) => {
      // `until` returns the entry's expiry time, or 0 if the list has no entry for exactly this prefix.
      const until = entries.until(outer);
      return until === 0
        ? []
        : { outer, scope, entry: { list, entry: prefixText(outer), ...expiryField(until) } };
    }),
  );
}

/**
 * Returns the matches that actually drop packets from a prefix. It leaves out two kinds. A list made with `--set` only
 * names addresses for the host firewall, and drops nothing. And some addresses are exempt from all lists, such as the
 * host's gateway (exemptions.ts); `exemptions.reasonFor` returns a text for those, and undefined otherwise.
 */
export function findBlockers(prefix: Prefix, { lists, exemptions }: Blocking): Match[] {
  return findMatches(prefix, lists).filter(
    ({ outer, scope }) => scope.set !== true && exemptions.reasonFor(outer, prefix) === undefined,
  );
}
