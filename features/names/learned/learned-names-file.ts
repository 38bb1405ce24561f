/** A file with one JSON object per line. New addresses are appended, because there may be hundreds per second. */
import { appendFileSync, readFileSync } from 'node:fs';
import { replaceFile } from '../../../base/core/index.ts';
import type { LearnedName } from './learned-name.ts';

export class LearnedNamesFile {
  readonly #path: string;
  /** Lines in the file, some of which later ones replace. */
  #lines = 0;

  constructor(path: string) {
    this.#path = path;
  }

  get lines(): number {
    return this.#lines;
  }

  /** Returns the entries without those that were not written completely. */
  read(): LearnedName[] {
    let text = '';
    try {
      text = readFileSync(this.#path, 'utf8');
    } catch {
      return []; // no name was resolved yet
    }
    return text.split('\n').flatMap(parseLine);
  }

  append(entries: readonly LearnedName[]): void {
    appendFileSync(this.#path, entries.map(formatLine).join(''));
    this.#lines += entries.length;
  }

  replace(entries: readonly LearnedName[]): void {
    replaceFile(this.#path, entries.map(formatLine).join(''), 0o600);
    this.#lines = entries.length;
  }
}

function parseLine(line: string): LearnedName[] {
  try {
    return [JSON.parse(line) as LearnedName];
  } catch {
    return [];
  }
}

function formatLine(entry: LearnedName): string {
  return `${JSON.stringify(entry)}\n`;
}
