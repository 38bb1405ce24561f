/**
 * Policy knows a container by its "identity number", which stands for a set of container labels. Packets between hosts
 * carry that number, so it must not mean other labels on another host. This file gives a host numbers that it can use
 * safely. The host "claims" a number first: it reserves the number with a key in etcd, the shared store (claims.ts).
 * There are two kinds of numbers:
 * - A "common" number is derived from a hash of the labels, and all hosts with these labels use it
 *   (`CommonIdentities`). A host tries this first, because replicas on many hosts then add no policy entries.
 * - Each host also has its own blocks of 256 numbers, which it claims in advance (`IdentityBlocks`). It uses one of
 *   these numbers if it cannot claim the common one, so containers also start while the shared store is down.
 *
 * Every host has at least one block, and keeps it while it is switched off. So the blocks are also the list of the
 * cluster's hosts, in which `hasBlock` and `firstWithName` look up a name.
 */
import { createHash } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { KeyedLock } from '../../base/core/index.ts';
import type { Store } from '../../base/kvstore/index.ts';
import { type Claim, type Claims, SHARED } from './claims.ts';

/** The name under which blocks are claimed. Block 3, with the numbers 768 to 1023, has the key "claims/identities 3". */
const BLOCKS_NAME = 'identities';
const SIZE = 256;
/**
 * Each common number is claimed under its own name: this prefix, with its space, and the number, as in "identity
 * 8388608".
 */
const COMMON_PREFIX = 'identity ';
/** The common numbers are the upper half of the 24-bit numbers. The lower half is divided into blocks. */
export const COMMON_NUMBERS = { first: 0x80_0000, last: 0xff_ffff };
/** How many numbers are tried for a label set, because another label set may hash to the same number. */
const ATTEMPTS = 4;
const TIMEOUT_MS = 1_000;
/**
 * The first and last block. Block 0 has the reserved identities. Numbers have only 24 bits, because packets between
 * hosts carry them in the VNI field of the VXLAN header.
 */
const [FIRST, LAST] = [1, COMMON_NUMBERS.first / SIZE - 1];

export interface NumberRange {
  first: number;
  last: number;
}

export class IdentityBlocks {
  readonly common: CommonIdentities;
  readonly #claims: Claims;

  constructor(claims: Claims, commonNumbers?: NumberRange) {
    this.#claims = claims;
    this.common = new CommonIdentities(claims, commonNumbers);
  }

  /** Whether this host may use a number for these labels. */
  has(id: number, labels: readonly string[]): boolean {
    return (
      this.#claims.of(BLOCKS_NAME).includes(String(Math.floor(id / SIZE))) || this.common.has(id, labels)
    );
  }

  /** Returns the numbers in each block of this host. */
  list(): NumberRange[] {
    return this.#claims.of(BLOCKS_NAME).map((block) => {
      const first = Number(block) * SIZE;
      return { first, last: first + SIZE - 1 };
    });
  }

  /** Whether the cluster has other hosts, also if they are switched off: each of them has a block. */
  async hasOtherHosts(): Promise<boolean> {
    return (await this.#claims.otherOwners(BLOCKS_NAME)).length > 0;
  }

  /** Claims a further block. Resolves to false if none is free. Rejects if the shared store is not reachable. */
  async extend(): Promise<boolean> {
    return (await this.#claims.claim(BLOCKS_NAME, blocks())) !== undefined;
  }

  /**
   * Claims a block in advance if less than half a block is left, so that containers also start during an outage. `used`
   * counts the numbers of this host's blocks that are in use.
   */
  async reserve(used: number): Promise<void> {
    await this.#claims.reserve(
      BLOCKS_NAME,
      blocks(),
      () => this.#claims.of(BLOCKS_NAME).length * SIZE - used < SIZE / 2,
    );
  }
}

/** Whether a host of this name belongs to the cluster, also if it is switched off. */
export async function hasBlock(store: Store, name: string): Promise<boolean> {
  return (await store.list(`${SHARED}${BLOCKS_NAME} `)).some(({ value }) => (value as Claim).name === name);
}

/**
 * Returns the ID of the host that has had a block under this name for the longest time. If several hosts join with one
 * name, only that one may keep it.
 */
export async function firstWithName(store: Store, name: string): Promise<string | undefined> {
  const entries = (await store.list(`${SHARED}${BLOCKS_NAME} `)).toSorted((a, b) => a.revision - b.revision);
  return entries.map(({ value }) => value as Claim).find((claim) => claim.name === name)?.id;
}

function* blocks(): Generator<string> {
  for (let block = FIRST; block <= LAST; block++) yield String(block);
}

/**
 * Identity numbers that are the same on all hosts. The number is derived from a hash of the label set, so hosts agree
 * on it even if they start at the same time. Each host claims a number before it uses it, together with the other hosts
 * that have the same labels. The number keeps these labels until the last of the hosts has released it or was evicted.
 */
export class CommonIdentities {
  readonly #claims: Claims;
  readonly #numbers: typeof COMMON_NUMBERS;
  readonly #lock = new KeyedLock();
  /**
   * Whether the last call to the shared store failed or timed out. Then `claim` gives up at once, so that no container
   * waits.
   */
  #isStoreUnavailable = false;

  constructor(claims: Claims, numbers = COMMON_NUMBERS) {
    this.#claims = claims;
    this.#numbers = numbers;
  }

  /** Whether this host has claimed the number for these labels. */
  has(id: number, labels: readonly string[]): boolean {
    return this.#claims.isShared(COMMON_PREFIX + id, labelDigest(labels));
  }

  /**
   * Claims the common number of a label set, which must be in canonical form so that all hosts hash the same text.
   * Resolves to undefined if that fails or takes more than a second.
   */
  claim(labels: readonly string[]): Promise<number | undefined> {
    return this.#lock.run('', async () =>
      this.#isStoreUnavailable
        ? undefined
        : this.#withTimeout(this.#claimFirstAvailable(labelDigest(labels))),
    );
  }

  /**
   * After a failure of the shared store, probes whether it answers again, so that `claim` can use it. A background task
   * calls this. Never rejects.
   */
  async review(): Promise<void> {
    // Any read would do: only whether it returns in time matters.
    if (this.#isStoreUnavailable) await this.#withTimeout(this.#claims.ownerOf(COMMON_PREFIX, ''));
  }

  /** Releases the numbers for which `isUnused` returns true. Rejects if the shared store is not reachable. */
  async release(isUnused: (id: number) => boolean): Promise<void> {
    for (const range of this.#claims.ranges(COMMON_PREFIX)) {
      const id = Number(range.slice(COMMON_PREFIX.length));
      if (isUnused(id)) await this.#claims.release(range, () => isUnused(id));
    }
  }

  /** Claims the first of the digest's numbers that no host uses for other labels. Undefined if all are taken. */
  async #claimFirstAvailable(digest: string): Promise<number | undefined> {
    const { first, last } = this.#numbers;
    for (let attempt = 0; attempt < ATTEMPTS; attempt++) {
      // Each attempt takes the next 4 of the digest's 16 bytes, so all hosts try the same numbers in the same order.
      const id = first + (Buffer.from(digest, 'hex').readUInt32BE(4 * attempt) % (last - first + 1));
      if (await this.#claims.share(COMMON_PREFIX + id, digest)) return id;
    }
    return undefined;
  }

  /**
   * Resolves to the result of a call to the shared store, or to undefined if it fails or times out. Sets
   * `#isStoreUnavailable`.
   */
  async #withTimeout<T>(call: Promise<T>): Promise<T | undefined> {
    const answer = await Promise.race([
      call.then((value) => ({ value })).catch(() => undefined),
      sleep(TIMEOUT_MS, undefined, { ref: false }),
    ]);
    this.#isStoreUnavailable = answer === undefined;
    return answer?.value;
  }
}

/** Caches the digests, because the labels of each container are looked up every second. */
const digests = new WeakMap<readonly string[], string>();

/** Returns the digest of a label set. It must not change: hosts of all versions compare it. */
function labelDigest(labels: readonly string[]): string {
  const digest =
    digests.get(labels) ?? createHash('sha256').update(JSON.stringify(labels)).digest('hex').slice(0, 32);
  digests.set(labels, digest);
  return digest;
}
