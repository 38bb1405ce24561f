/** The further source addresses of endpoints (bpf/lib/router/claims.h). */
import type { Cidr } from '../../../base/core/index.ts';
import type { Claim, ClaimKey, Maps } from '../../../bpf/index.ts';

/** Bits of the key before an address: the device, and for IPv4 also ::ffff:0:0/96. */
const KEY_BITS = { 4: 128, 6: 32 } as const;
const ANY_DEVICE = 0;

export interface ClaimedPrefix {
  cidr: Cidr;
  /** Whether it is in a subnet of the endpoint's network, so that neighbours reach it without a route. */
  isVirtual: boolean;
}

export class Claims {
  readonly #map: Pick<Maps['claim'], 'replace'>;
  readonly #endpoints = new Map<string, { ifindex: number; prefixes: readonly ClaimedPrefix[] }>();
  #isRestoring = true;

  constructor(map: Pick<Maps['claim'], 'replace'>) {
    this.#map = map;
  }

  /** Whether the entries of an earlier process are still in force. */
  get isRestoring(): boolean {
    return this.#isRestoring;
  }

  /** Throws MapFullError; call `remove` then. */
  set(key: string, ifindex: number, prefixes: readonly ClaimedPrefix[]): void {
    this.#endpoints.set(key, { ifindex, prefixes });
    this.#write();
  }

  /** Idempotent. */
  remove(key: string): void {
    if (this.#endpoints.delete(key)) this.#write();
  }

  /** Ends restoring: replaces the entries of an earlier process. */
  commit(): void {
    this.#isRestoring = false;
    this.#write();
  }

  #write(): void {
    if (this.#isRestoring) return;
    // of equal keys the last one counts, so the oldest container holds an unannounced address
    const endpoints = [...this.#endpoints.values()].sort((a, b) => b.ifindex - a.ifindex);
    this.#map.replace(
      endpoints.flatMap(({ ifindex, prefixes }) =>
        prefixes.flatMap((prefix) => claimEntries(ifindex, prefix)),
      ),
    );
  }
}

function claimEntries(ifindex: number, { cidr, isVirtual }: ClaimedPrefix): [ClaimKey, Claim][] {
  const prefix = { prefixLength: KEY_BITS[cidr.family] + cidr.length, address: cidr.address };
  const devices = isVirtual ? [ifindex, ANY_DEVICE] : [ifindex];
  return devices.map((device) => [{ ...prefix, ifindex: device }, { holder: isVirtual ? ifindex : 0 }]);
}
