/**
 * Writes the BPF map for the label `weir.sources` (bpf/lib/router/claims.h). weir drops a container's packets if their
 * source address is not its own, and that label allows further addresses or prefixes, as a router or keepalived needs.
 * Each is a "claim" of an endpoint.
 *
 * A claim within the network's subnet is "virtual", and several containers may have the same one. The map then has one
 * more entry, without a device. It names the "holder": the interface that gets the packets to that address. The eBPF
 * programs change the holder when a container announces the address by ARP or neighbour discovery.
 */
import type { Cidr } from '../../../base/core/index.ts';
import type { Claim, ClaimKey, Maps } from '../../../bpf/index.ts';

/**
 * The number of key bits before the address: 32 for the device, and for IPv4 another 96 for the prefix ::ffff:0:0/96.
 */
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

  /** Whether weir has restarted and `commit` was not called yet. Until then, the map keeps its old entries. */
  get isRestoring(): boolean {
    return this.#isRestoring;
  }

  /** Replaces the prefixes of an endpoint. Throws MapFullError, after which the caller must call `remove`. */
  set(key: string, ifindex: number, prefixes: readonly ClaimedPrefix[]): void {
    this.#endpoints.set(key, { ifindex, prefixes });
    this.#write();
  }

  /** Removes the prefixes of an endpoint. Idempotent. */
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
    // The last of several equal keys wins. So the oldest container holds an address that none has announced yet.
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
