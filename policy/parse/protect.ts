/** Parses the field `protect` of a rule, in which `weir protect` stores what the rule was made from. */
import type { ProtectEntry, ProtectRecord, ProtectScope } from '../protect-record.ts';
import { type Field, quote } from './field.ts';
import { members } from './shape.ts';

const HINT = 'do not edit this field; `weir protect --export rules` writes a file for editing';

function oneOf<Word extends string>(field: Field | undefined, parent: Field, words: readonly Word[]): Word {
  const text = field?.text() ?? '';
  return (
    words.find((word) => word === text) ?? parent.fail(`has ${quote(text)}, not ${words.join(', ')}`, HINT)
  );
}

function texts<Key extends string>(fields: Partial<Record<Key, Field>>): Partial<Record<Key, string>> {
  const entries = Object.entries<Field | undefined>(fields).map(([key, field]) => [key, field?.text()]);
  return Object.fromEntries(entries) as Partial<Record<Key, string>>;
}

function parseScope(field: Field): ProtectScope {
  const known = ['state', 'since', 'until', 'autoSeconds', 'learnedSince', 'services'] as const;
  const { state, since, until, autoSeconds, learnedSince, services } = members(field, { known });
  if (since === undefined) return field.fail('has no since', HINT);
  const seconds = Number(autoSeconds?.numberOrText());
  if (autoSeconds !== undefined && !(seconds >= 1)) autoSeconds.fail('is no number of seconds', HINT);
  return {
    state: oneOf(state, field, ['learning', 'trial', 'enforced', 'off']),
    since: since.text(),
    ...(until && { until: until.text() }),
    ...(autoSeconds && { autoSeconds: seconds }),
    ...(learnedSince && { learnedSince: learnedSince.text() }),
    ...(services && { services: services.list().map((each) => each.text()) }),
  };
}

function parseEntry(field: Field): ProtectEntry {
  const known = ['action', 'entry', 'decision', 'group', 'until', 'reason'] as const;
  const { action, entry, ...others } = members(field, { known });
  if (entry === undefined) return field.fail('has no entry', HINT);
  const actions = ['allow', 'extend', 'deny', 'ignore'] as const;
  return { action: oneOf(action, field, actions), entry: entry.text(), ...texts(others) };
}

export function parseProtect(field: Field): ProtectRecord {
  const { scope, entries } = members(field, { known: ['scope', 'entries'] });
  return {
    ...(scope && { scope: parseScope(scope) }),
    ...(entries && { entries: entries.list().map(parseEntry) }),
  };
}
