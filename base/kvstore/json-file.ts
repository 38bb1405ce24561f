/** A JSON file of the agent that is no part of the store, such as the open entries of `weir review`. */
import { JSONFile } from 'lowdb/node';
import { removeStaleTemporaries, writeDurably } from '../core/index.ts';

/** lowdb's file, with a `write` that survives a power failure. Only the owner can read it. */
export class DurableJsonFile<T> extends JSONFile<T> {
  readonly path: string;

  constructor(path: string) {
    super(path);
    this.path = path;
  }

  /** Resolves to null if there is no file, and rejects if it is damaged. Call it before the first `write`. */
  override async read(): Promise<T | null> {
    await removeStaleTemporaries(this.path);
    return super.read();
  }

  /** Calls must not overlap. */
  override write(data: T): Promise<void> {
    return writeDurably(this.path, JSON.stringify(data));
  }
}
