/** Asks the user in a terminal. Questions go to standard error, so that the result can be redirected. */
import { createInterface, type Interface } from 'node:readline';
import type { Io } from '../../../base/command/index.ts';

export class Dialog implements Disposable {
  readonly #io: Io;
  readonly #reader: Interface;
  readonly #lines: AsyncIterator<string>;

  /** Returns undefined without a terminal. */
  static open(io: Io): Dialog | undefined {
    const input = io.openStdin();
    return input.isTTY === true
      ? new Dialog(io, createInterface({ input, terminal: false, signal: io.interrupted }))
      : undefined;
  }

  private constructor(io: Io, reader: Interface) {
    [this.#io, this.#reader, this.#lines] = [io, reader, reader[Symbol.asyncIterator]()];
  }

  /** Returns the answer in lower case; undefined at the end of the input. */
  async ask(question: string): Promise<string | undefined> {
    this.#io.err(question);
    const next = await this.#lines.next();
    return next.done === true ? undefined : next.value.trim().toLowerCase();
  }

  [Symbol.dispose](): void {
    this.#reader.close();
  }
}
