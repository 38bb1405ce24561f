/** Keeps the objects of one kind in a file, for a start without the API server. */
import { readFileSync, statSync, utimesSync } from 'node:fs';
import { describeError, type Log, writeDurably } from '../../../base/core/index.ts';

const FORMAT = 1;

export class DiskCopy<T> {
  readonly #path: string;
  readonly #log: Log;

  constructor(path: string, log: Log) {
    this.#path = path;
    this.#log = log;
  }

  /** Returns the objects, and when they were last known to be current; undefined if there is no usable copy. */
  read(): { objects: [string, T][]; seenAt: number } | undefined {
    try {
      const { format, objects } = JSON.parse(readFileSync(this.#path, 'utf8')) as {
        format: number;
        objects: [string, T][];
      };
      if (format !== FORMAT || !Array.isArray(objects)) throw new Error('it has another format');
      return { objects, seenAt: statSync(this.#path).mtimeMs };
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'ENOENT')
        this.#log.warn('cannot read the copy of objects', { file: this.#path, reason: describeError(error) });
      return undefined;
    }
  }

  write(objects: Iterable<[string, T]>): Promise<void> {
    return writeDurably(this.#path, JSON.stringify({ format: FORMAT, objects: [...objects] }), 0o600);
  }

  /** Notes that the copy is current. Only the reported age depends on it. */
  touch(): void {
    try {
      utimesSync(this.#path, new Date(), new Date());
    } catch {
      // the next write reports it
    }
  }
}
