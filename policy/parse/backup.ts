/** Reads the policy in a file of `weir cluster backup`. */
import { type Field, quote } from './field.ts';

const VERSION = '1';
const KEY = 'policy/rules';

export function isBackup(field: Field): boolean {
  const names = field.names();
  return names.includes('cluster') && names.includes('entries');
}

/** Returns the rules of a backup. Its other entries are ignored. */
export function rulesOfBackup(backup: Field): Field[] {
  const version = findMember(backup, 'version');
  if (version !== undefined && version.numberOrText() !== VERSION)
    version.fail(
      `format version ${quote(version.numberOrText())} is not supported, only ${VERSION}`,
      'use the version of weir that wrote the backup',
    );
  const entries = findMember(backup, 'entries')?.list() ?? [];
  const entry = entries.find((each) => findMember(each, 'key')?.text() === KEY);
  const rules = findMember(findMember(entry, 'value'), 'rules');
  if (rules !== undefined) return rules.list();
  return backup.fail('the backup has no policy', `use one with rules in the entry ${KEY}`);
}

function findMember(field: Field | undefined, name: string): Field | undefined {
  return field?.entries().find(([key]) => key === name)?.[1];
}
