/** Reads small files of procfs cheaply, for checks that poll them, such as that for the tables of iptables-legacy. */
import { closeSync, openSync, readSync, statSync } from 'node:fs';

const content = Buffer.allocUnsafeSlow(1024);

/** Keeps the files open, because finding one takes longer than reading it. */
export class PolledFiles {
  readonly #descriptors = new Map<string, number>();

  /** Returns the first kilobyte; empty while the file does not exist. */
  read(path: string): string {
    let fd = this.#descriptors.get(path);
    if (fd === undefined) {
      if (statSync(path, { throwIfNoEntry: false }) === undefined) return '';
      this.#descriptors.set(path, (fd = openSync(path, 'r')));
    }
    try {
      return content.toString('latin1', 0, readSync(fd, content, 0, content.length, 0));
    } catch (error) {
      this.close(); // the next call opens it again
      throw error;
    }
  }

  close(): void {
    for (const fd of this.#descriptors.values()) closeSync(fd);
    this.#descriptors.clear();
  }
}
