/**
 * Writes the notes that `weir policy suggest` prints beside its rules. The command proposes rules from recorded
 * connections, but rules cannot always allow exactly what has worked. For example, no rule can name the next run of a
 * container that has a random name from Docker. Each note says what would break, and what the user can do.
 *
 * `own` are the recorded connections of one container or service, which the notes call "it". In each, `peer` is the
 * other end as a rule would name it, and `other` is set if that end is a container.
 */
import { isGeneratedName, type Named, type SeenConnection } from '../../observe/index.ts';
import type { Lookup } from './looked-up.ts';
import { DNS_PORT } from './lookups.ts';

/** The most names that a note lists. */
const LISTED = 3;

/** Returns a test for containers that have ended, and whose name no later one will have. */
export function goneAmong(running: readonly Named[]): (container: Named) => boolean {
  const names = new Set(running.map(({ subject }) => subject));
  return ({ subject, isService }) => !isService && isGeneratedName(subject) && !names.has(subject);
}

export function joinTexts(texts: readonly string[]): string {
  const all = [...new Set(texts)].toSorted();
  return all.slice(0, LISTED).join(', ') + (all.length > LISTED ? ` and ${all.length - LISTED} more` : '');
}

/** Returns the note on the peers that were left out, by their names. */
export function goneNotes(gone: readonly string[]): string[] {
  if (gone.length === 0) return [];
  return [
    `${joinTexts(gone)} had names that Docker has generated, so no rule allows their next run; give such containers a --name`,
  ];
}

/**
 * Returns notes on the lookups that will stop working for a container whose rules list names: it can resolve those only
 * with its own DNS servers. `isSuggested` returns whether a container gets a suggestion too.
 */
export function lookupNotes(
  own: readonly SeenConnection[],
  lookups: readonly Lookup[],
  isSuggested: (container: Named) => boolean,
): string[] {
  const egress = own.filter(({ direction }) => direction === 'egress');
  const listed = new Set(
    egress.flatMap(({ foreignAnswer, peer }) => (foreignAnswer ? peer.replaceAll(/[[\]]/g, '') : [])),
  );
  const foreign = lookups.flatMap(({ text, isServer }) => (isServer && !listed.has(text) ? text : []));
  const servers = egress.flatMap(({ other, port }) =>
    port === DNS_PORT && other !== undefined && !isSuggested(other) ? other.subject : [],
  );
  const note = (texts: string[], rest: (list: string) => string): string[] =>
    texts.length === 0 ? [] : [rest(joinTexts(texts))];
  return [
    ...note(
      foreign,
      (list) =>
        `it has asked ${list}, but rules with names admit only its own DNS servers; add that address to its option dns`,
    ),
    ...note(
      servers,
      (list) =>
        `its DNS queries will reach ${list} from the host; if that has weir.ingress, add host:53 there`,
    ),
  ];
}
