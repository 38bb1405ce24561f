/**
 * This host's copy of the history of the policy: a folder with an index, and a file with the rules of each revision.
 * It is not part of the store, which is held in memory and rewritten as a whole.
 */
import { mkdir, readdir, readFile, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { writeDurably } from '../../../base/core/index.ts';
import { type HistoryEntry, isEntry } from './entry.ts';

const INDEX = 'index.json';
const rulesFile = (revision: number): string => `${revision}.json.gz`;

interface Index {
  /** The cluster that has numbered these revisions; undefined on a single host. */
  cluster: string | undefined;
  entries: HistoryEntry[];
}

export class HistoryFiles {
  readonly #folder: string;

  constructor(folder: string) {
    this.#folder = folder;
  }

  /** A missing or damaged index counts as empty, because the past must not keep the agent from starting. */
  async readIndex(): Promise<Index> {
    try {
      const { cluster, entries } = JSON.parse(await readFile(join(this.#folder, INDEX), 'utf8')) as Index;
      return { cluster, entries: entries.filter(isEntry) };
    } catch {
      return { cluster: undefined, entries: [] };
    }
  }

  writeIndex(index: Index): Promise<void> {
    return this.#write(INDEX, JSON.stringify(index));
  }

  readRules(revision: number): Promise<Buffer | undefined> {
    return readFile(join(this.#folder, rulesFile(revision))).catch(() => undefined);
  }

  writeRules(revision: number, packed: Buffer): Promise<void> {
    return this.#write(rulesFile(revision), packed);
  }

  /** Removes the rules of all other revisions, and what an interrupted write has left. */
  async keepOnly(revisions: readonly number[]): Promise<void> {
    const wanted = new Set([INDEX, ...revisions.map(rulesFile)]);
    for (const name of await readdir(this.#folder).catch(() => []))
      if (!wanted.has(name)) await rm(join(this.#folder, name), { force: true });
  }

  async #write(name: string, content: string | Buffer): Promise<void> {
    await mkdir(this.#folder, { recursive: true, mode: 0o700 });
    await writeDurably(join(this.#folder, name), content);
  }
}
