/** Finds the entries of lists that contain an address, and those that block it. Pure. */
import type { api } from '../../base/core/index.ts';
import { expiryField } from './boot-time.ts';
import type { Exemptions } from './exemptions.ts';
import type { List } from './list-files.ts';
import { enclosing, type Prefix, prefixText } from './prefix.ts';
import type { Scope } from './scope-text.ts';

export interface Match {
  outer: Prefix;
  scope: Scope;
  entry: api.BlockEntry;
}

export interface Blocking {
  lists: ReadonlyMap<string, List>;
  exemptions: Exemptions;
}

/** Returns the entries that contain a prefix, the most specific first. */
export function findMatches(prefix: Prefix, lists: Blocking['lists']): Match[] {
  return enclosing(prefix).flatMap((outer) =>
    [...lists].flatMap(([list, { entries, scope }]) => {
      const until = entries.until(outer);
      return until === 0
        ? []
        : { outer, scope, entry: { list, entry: prefixText(outer), ...expiryField(until) } };
    }),
  );
}

/** Returns those of them that make the programs drop some of its packets. */
export function findBlockers(prefix: Prefix, { lists, exemptions }: Blocking): Match[] {
  return findMatches(prefix, lists).filter(
    ({ outer, scope }) => scope.set !== true && exemptions.explain(outer, prefix) === undefined,
  );
}
