/** Gives each name that is reached through the upstream proxy an address of its own. The connector reads the same table. */
import { createHash } from 'node:crypto';
import { chmodSync, mkdirSync, readdirSync, readlinkSync, rmSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import {
  addressFromNumber,
  addressNumber,
  type Cidr,
  cidrContains,
  cidrSize,
  parseCidr,
} from '../../../base/core/index.ts';

export class SyntheticAddresses {
  readonly #folder: string;
  readonly #range: Cidr;
  /** Without the first and the last address. */
  readonly #size: number;
  readonly #byName = new Map<string, string>();
  readonly #taken = new Set<string>();

  /** Continues with the table in `folder`, because containers still have its addresses. */
  constructor(folder: string, range: string) {
    this.#folder = folder;
    this.#range = parseCidr(range);
    this.#size = Number(cidrSize(this.#range)) - 2;
    mkdirSync(folder, { recursive: true });
    chmodSync(folder, 0o755);
    for (const address of readdirSync(folder)) {
      if (cidrContains(this.#range, address)) this.#note(readlinkSync(join(folder, address)), address);
      else rmSync(join(folder, address));
    }
  }

  get isFull(): boolean {
    return this.#taken.size >= this.#size;
  }

  /** Returns undefined if the range is full. A name usually has the same address after a reboot. */
  of(name: string): string | undefined {
    const known = this.#byName.get(name);
    if (known !== undefined || this.isFull) return known;
    const first = addressNumber(this.#range.address) + 1n;
    for (let at = createHash('sha256').update(name).digest().readUInt32BE(); ; at++) {
      const address = addressFromNumber(first + BigInt(at % this.#size));
      if (this.#taken.has(address)) continue;
      symlinkSync(name, join(this.#folder, address));
      this.#note(name, address);
      return address;
    }
  }

  /** Frees the addresses that policy no longer knows by their names, if more than half of the range is taken. */
  collect(isUsed: (name: string, address: string) => boolean): void {
    if (this.#taken.size <= this.#size / 2) return;
    for (const [name, address] of this.#byName) {
      if (isUsed(name, address)) continue;
      rmSync(join(this.#folder, address), { force: true });
      this.#byName.delete(name);
      this.#taken.delete(address);
    }
  }

  #note(name: string, address: string): void {
    this.#byName.set(name, address);
    this.#taken.add(address);
  }
}
