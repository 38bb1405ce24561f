/** Reads what the log says about the changes of a request's headers. */
import type { RequestRecord } from '../engine.ts';
import { REFUSALS, TOKEN } from './changes.ts';

type Changes = Partial<Pick<RequestRecord, 'verdict' | 'reason' | 'secrets' | 'mismatches'>>;

/** Most requests have the same notes as the one before. */
let last = { notes: '-', changes: {} as Changes };

/** Adds to a record. `notes` is the field `NOTES`. */
export function withChanges(record: RequestRecord, notes = '-'): RequestRecord {
  if (notes === '-') return record;
  if (notes !== last.notes) last = { notes, changes: parseChanges(notes) };
  return Object.assign(record, last.changes);
}

function parseChanges(notes: string): Changes {
  const namesOf = (letter: string): string[] => {
    const found = notes.split('/').filter((each) => each.startsWith(letter));
    return [...new Set(found.map((each) => Buffer.from(each.slice(1), 'hex').toString()))].toSorted();
  };
  const [refusal] = namesOf(TOKEN.refusal);
  if (refusal !== undefined) return { verdict: 'denied', reason: REFUSALS[refusal as keyof typeof REFUSALS] };
  const [secrets, mismatches] = [namesOf(TOKEN.secret), namesOf(TOKEN.log)];
  return { ...(secrets.length > 0 && { secrets }), ...(mismatches.length > 0 && { mismatches }) };
}
