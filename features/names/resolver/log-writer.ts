/**
 * Writes the resolver's log, from which the agent learns of answers and denials. The agent deletes each file when it has
 * read it. While it does not, the files fill memory, so the writer first drops the records that only become flows, and
 * later also those for addresses that were allowed already.
 */
import { closeSync, openSync, readdirSync, writeSync } from 'node:fs';
import { join } from 'node:path';
import { logFile, logNumbers, type LogRecord } from './protocol.ts';

const FILE_BYTES = 1 << 20;
/**
 * @limit DNS | megabytes of DNS flows that the resolver keeps while the agent is stopped; a query takes 200 to 400 bytes
 * | Later queries are answered as usual, but appear in no flow, and `weir review` does not list their denials.
 */
const MAX_UNREAD_FLOWS = 16;
const MAX_UNREAD = 2 * MAX_UNREAD_FLOWS;

export class LogWriter {
  readonly #folder: string;
  readonly #onWritten: () => void;
  #fd: number | undefined;
  #bytes = 0;
  #lines = '';
  /** Which records are kept. */
  #keeps: 'all' | 'learned' | 'written' = 'all';
  #lost = 0;

  constructor(folder: string, onWritten: () => void) {
    this.#folder = folder;
    this.#onWritten = onWritten;
  }

  /** Queues a record. It is written in a microtask, and so before the reply that is queued next. */
  add(record: LogRecord): void {
    if (this.#keeps !== 'all' && !this.#isNeeded(record)) return;
    if (this.#lines === '') queueMicrotask(() => this.flush());
    this.#lines += `${JSON.stringify(record)}\n`;
  }

  flush(): void {
    const lines = this.#lines;
    if (lines === '') return;
    this.#lines = '';
    try {
      if (this.#fd === undefined || this.#bytes > FILE_BYTES) this.#nextFile();
      this.#bytes += writeSync(this.#fd!, lines);
      this.#onWritten();
    } catch {
      // A full file system must not stop the answers. The next record begins a new file, and so a new line.
      this.#bytes = Infinity;
      this.#lost += lines.split('\n').length - 1;
    }
  }

  /** Call it when the agent has read the log. */
  noteRead(): void {
    const count = this.#lost;
    [this.#keeps, this.#lost] = ['all', 0];
    if (count > 0) this.add({ type: 'lost', count });
  }

  #isNeeded(record: LogRecord): boolean {
    if (record.type === 'learned') return this.#keeps === 'learned' || record.written.length > 0;
    this.#lost++;
    return false;
  }

  #nextFile(): void {
    const numbers = logNumbers(readdirSync(this.#folder));
    const fd = openSync(join(this.#folder, logFile((numbers.at(-1) ?? 0) + 1)), 'ax', 0o600);
    if (this.#fd !== undefined) closeSync(this.#fd);
    [this.#fd, this.#bytes] = [fd, 0];
    if (numbers.length >= MAX_UNREAD_FLOWS)
      this.#keeps = numbers.length >= MAX_UNREAD ? 'written' : 'learned';
  }
}
