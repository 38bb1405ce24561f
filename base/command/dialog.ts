/** Asks the user in a terminal. Questions go to standard error, so that the result can be redirected. */
import type { Interface } from 'node:readline';
import type { Io } from './io.ts';

export class Dialog implements Disposable {
  readonly #io: Io;
  readonly #reader: Interface;
  readonly #lines: AsyncIterator<string>;

  /** Returns undefined without a terminal. */
  static open(io: Io): Dialog | undefined {
    const input = io.openStdin();
    if (input.isTTY !== true) return undefined;
    // An import would delay the start of every command.
    const { createInterface } = process.getBuiltinModule('node:readline');
    const reader = createInterface({ input, terminal: false, signal: io.interrupted });
    // The command may outlive its terminal, which must not cause an error on the input then.
    reader.once('close', () => input.destroy());
    return new Dialog(io, reader);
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

  /** Asks whether to go on. The default is no. */
  async confirm(): Promise<boolean> {
    return /^y(es)?$/.test((await this.ask('Go on? [y/N] ')) ?? '');
  }

  [Symbol.dispose](): void {
    this.#reader.close();
  }
}
