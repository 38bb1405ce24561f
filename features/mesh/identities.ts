/** Gives the label sets of one other cluster their identities on this host. */
import { createHash } from 'node:crypto';
import { FIRST_ENDPOINT_IDENTITY, meshIdentity } from '../../base/identity/index.ts';

/** @limit cluster | identities of another cluster | Containers with further ones are not reachable, and status warns. */
const MAX_IDENTITIES = 16_384;
const NUMBERS = 0x100_0000 - FIRST_ENDPOINT_IDENTITY;

export interface PeerIdentity {
  readonly id: number;
  readonly labels: readonly string[];
  /** Addresses that have it. */
  count: number;
}

export class PeerIdentities {
  readonly #index: number;
  readonly #byLabels = new Map<string, PeerIdentity>();
  readonly #ids = new Set<number>();

  /** `index` is this cluster's number for the other one. */
  constructor(index: number) {
    this.#index = index;
  }

  /** Returns the number that an identity of this cluster has in its lower bits; undefined for other identities. */
  numberOf(id: number): number | undefined {
    const number = id - meshIdentity(this.#index, 0);
    return number >= FIRST_ENDPOINT_IDENTITY && number < 0x100_0000 ? number : undefined;
  }

  /**
   * A new identity gets the `wished` number, unless other labels have it: the other cluster has one number for containers that
   * the rules of this one tell apart by their names. Throws an error at the limit.
   */
  acquire(labels: readonly string[], wished: number): PeerIdentity {
    const text = labels.join('\n');
    const identity = this.#byLabels.get(text) ?? { id: this.#free(text, wished), labels, count: 0 };
    identity.count++;
    this.#byLabels.set(text, identity);
    this.#ids.add(identity.id);
    return identity;
  }

  release(identity: PeerIdentity): void {
    if (--identity.count > 0) return;
    this.#byLabels.delete(identity.labels.join('\n'));
    this.#ids.delete(identity.id);
  }

  #free(text: string, wished: number): number {
    if (this.#ids.size >= MAX_IDENTITIES)
      throw new Error(`that cluster has more than ${MAX_IDENTITIES} identities`);
    let id = meshIdentity(this.#index, wished);
    for (let attempt = 0; this.#ids.has(id); attempt++) {
      const hash = createHash('sha256').update(`${attempt} ${text}`).digest().readUInt32BE();
      id = meshIdentity(this.#index, FIRST_ENDPOINT_IDENTITY + (hash % NUMBERS));
    }
    return id;
  }
}
