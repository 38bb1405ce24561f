import { printable } from '../../../base/command/index.ts';

/** Quotes a word for a shell command that is shown to the user. */
export function shellWord(text: string): string {
  return /^[-\w./=]+$/.test(text) ? text : `'${printable(text).replaceAll("'", "'\\''")}'`;
}
