/**
 * Identity numbers that all hosts have in common. The number is derived from a hash of the label set, so hosts agree on it
 * also if they start at the same time. Each host claims a number before it uses it, together with the other hosts that have
 * the same labels. The number stays theirs until the last one has released it or was evicted.
 */
import { createHash } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { KeyedLock } from '../../base/core/index.ts';
import type { Claims } from './claims.ts';

/** The number follows. */
const RANGE = 'identity ';
/** The upper half of 24 bits. The lower one has the blocks. */
export const COMMON_NUMBERS = { first: 0x80_0000, last: 0xff_ffff };
/** Numbers to try for a label set. Another one may have the same hash. */
const ATTEMPTS = 4;
const TIMEOUT_MS = 1_000;

export class CommonIdentities {
  readonly #claims: Claims;
  readonly #numbers: typeof COMMON_NUMBERS;
  readonly #turns = new KeyedLock();
  /** Whether the shared store has not answered in time. Then no container waits for it. */
  #isStoreLate = false;

  constructor(claims: Claims, numbers = COMMON_NUMBERS) {
    this.#claims = claims;
    this.#numbers = numbers;
  }

  /** Whether this host has claimed the number for these labels. */
  has(id: number, labels: readonly string[]): boolean {
    return this.#claims.isShared(RANGE + id, labelDigest(labels));
  }

  /** Claims the number of a canonical label set. Resolves to undefined if that fails or takes more than a second. */
  claim(labels: readonly string[]): Promise<number | undefined> {
    return this.#turns.run('', async () =>
      this.#isStoreLate ? undefined : this.#inTime(this.#claimFirst(labelDigest(labels))),
    );
  }

  /** Lets `claim` use the shared store again if it answers. Never rejects. */
  async review(): Promise<void> {
    if (this.#isStoreLate) await this.#inTime(this.#claims.ownerOf(RANGE, ''));
  }

  /** Releases the numbers for which `isUnused` returns true. Rejects if the shared store is not reachable. */
  async release(isUnused: (id: number) => boolean): Promise<void> {
    for (const range of this.#claims.ranges(RANGE)) {
      const id = Number(range.slice(RANGE.length));
      if (isUnused(id)) await this.#claims.release(range, () => isUnused(id));
    }
  }

  async #claimFirst(digest: string): Promise<number | undefined> {
    const { first, last } = this.#numbers;
    for (let attempt = 0; attempt < ATTEMPTS; attempt++) {
      const id = first + (Buffer.from(digest, 'hex').readUInt32BE(4 * attempt) % (last - first + 1));
      if (await this.#claims.share(RANGE + id, digest)) return id;
    }
    return undefined;
  }

  async #inTime<T>(call: Promise<T>): Promise<T | undefined> {
    const answer = await Promise.race([
      call.then((value) => ({ value })).catch(() => undefined),
      sleep(TIMEOUT_MS, undefined, { ref: false }),
    ]);
    this.#isStoreLate = answer === undefined;
    return answer?.value;
  }
}

/** Must not change: hosts of all versions compare it. */
function labelDigest(labels: readonly string[]): string {
  return createHash('sha256').update(JSON.stringify(labels)).digest('hex').slice(0, 32);
}
