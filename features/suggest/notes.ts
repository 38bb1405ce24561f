/** Says where a suggestion cannot allow exactly what has worked. */
import { isGeneratedName, type Named, type SeenConnection } from '../../observe/index.ts';
import { isUnnamed } from './lookups.ts';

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

/** `gone` are the names of peers that were left out. */
export function notesOn(own: readonly SeenConnection[], gone: readonly string[]): string[] {
  const unseen = own.filter(isUnnamed).map(({ peer }) => peer);
  const notes: string[] = [];
  if (unseen.length > 0)
    notes.push(
      `an earlier release of weir could not see its lookups, so it gets ${joinTexts(unseen)} in place of names, and DNS for all names; for the names, restart it, use it, and pass a --since that begins after the restart`,
    );
  if (gone.length > 0)
    notes.push(
      `${joinTexts(gone)} had names that Docker has generated, so no rule allows their next run; give such containers a --name`,
    );
  return notes;
}
