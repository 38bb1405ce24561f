/** Blocks of identity numbers. A host uses its own for label sets whose common number it cannot claim. */
import type { Store } from '../../base/kvstore/index.ts';
import { SHARED } from './claims.ts';
import type { Claim, Claims } from './claims.ts';
import { COMMON_NUMBERS, CommonIdentities } from './common-identities.ts';

const RANGE = 'identities';
const SIZE = 256;
/** Block 0 has the reserved identities. Numbers have 24 bits, as the VNI of a tunnel's packets. */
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
    return this.#claims.of(RANGE).includes(String(Math.floor(id / SIZE))) || this.common.has(id, labels);
  }

  list(): NumberRange[] {
    return this.#claims.of(RANGE).map((block) => {
      const first = Number(block) * SIZE;
      return { first, last: first + SIZE - 1 };
    });
  }

  /** Whether the cluster has other hosts, also if they are switched off: each of them has a block. */
  async hasOtherHosts(): Promise<boolean> {
    return (await this.#claims.otherOwners(RANGE)).length > 0;
  }

  /** Claims a further block. Resolves to false if none is free. Rejects if the shared store is not reachable. */
  async extend(): Promise<boolean> {
    return (await this.#claims.claim(RANGE, blocks())) !== undefined;
  }

  /** Claims a block in advance if less than half a block is left, so that containers also start during an outage. */
  async reserve(used: number): Promise<void> {
    await this.#claims.reserve(RANGE, blocks(), () => this.#claims.of(RANGE).length * SIZE - used < SIZE / 2);
  }
}

/** Whether a host of this name belongs to the cluster, also if it is switched off. */
export async function hasBlock(store: Store, name: string): Promise<boolean> {
  return (await store.list(`${SHARED}${RANGE} `)).some(({ value }) => (value as Claim).name === name);
}

function* blocks(): Generator<string> {
  for (let block = FIRST; block <= LAST; block++) yield String(block);
}
