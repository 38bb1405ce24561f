/** Divides subnets that several hosts use into slices. Containers of a host get addresses from its own slices. */
import { addressFromNumber, addressNumber, cidrContains, cidrSize } from '../../base/index.ts';
import { parseCidr, prefixAround, UserError } from '../../base/index.ts';
import type { Cidr } from '../../base/index.ts';
import type { Claims } from './claims.ts';

/** Prefix length of a slice: 32 IPv4 addresses, or more IPv6 addresses than a host needs. */
const LENGTH = { 4: 27, 6: 80 } as const;
/** A subnet can have more IPv6 slices than there can be hosts. */
const MAX_SLICES = 65_536;
const MAX_FOUND = 4096;

export class Slices {
  readonly #claims: Claims;
  /** Addresses that were found in a list of slices. Claims replaces the list when it changes. */
  readonly #found = new WeakMap<readonly string[], Set<string>>();

  constructor(claims: Claims) {
    this.#claims = claims;
  }

  /** Returns this host's slices of a subnet. */
  of(subnet: string): Cidr[] {
    return this.#claims.of(subnet).map(parseCidr);
  }

  /** Whether an address is in one of this host's slices. The agent checks all its addresses every second. */
  has(subnet: string, address: string): boolean {
    const slices = this.#claims.of(subnet);
    const found = this.#found.get(slices) ?? new Set();
    if (found.has(address)) return true;
    if (!this.of(subnet).some((slice) => cidrContains(slice, address))) return false;
    if (found.size >= MAX_FOUND) found.clear();
    this.#found.set(slices, found.add(address));
    return true;
  }

  /** Claims a further slice. Resolves to false if none is free. Rejects if the shared store is not reachable. */
  async extend(subnet: string): Promise<boolean> {
    return (await this.#claims.claim(subnet, slicesOf(parseCidr(subnet)))) !== undefined;
  }

  /**
   * Claims the slice that contains an address, if no host has it. Rejects with UserError ADDRESS_ELSEWHERE if another host
   * has it.
   */
  async extendTo(subnet: string, address: string): Promise<void> {
    if (this.has(subnet, address)) return;
    const cidr = parseCidr(subnet);
    const slice = prefixAround(address, Math.max(cidr.length, LENGTH[cidr.family])).text;
    if ((await this.#claims.claim(subnet, [slice])) !== undefined) return;
    const owner = (await this.#claims.ownerOf(subnet, slice)) ?? 'another host';
    const own = this.of(subnet).map(({ text }) => text);
    throw new UserError('ADDRESS_ELSEWHERE', `addresses of ${slice} belong to ${owner}`, {
      hint:
        own.length === 0 ? 'use an address of another part of the subnet' : `use one of ${own.join(', ')}`,
    });
  }

  /**
   * Claims the first slice of this host in advance, so that its first container also starts during an outage. Does nothing
   * if that could leave less than half of the subnet to the hosts that need it. Only the host that has created the network
   * begins at the low addresses, which users prefer for `--ip`.
   */
  async reserve(subnet: string, { hosts, isCreator }: { hosts: number; isCreator: boolean }): Promise<void> {
    const [claims, cidr] = [this.#claims, parseCidr(subnet)];
    // read when earlier claims have ended
    function* candidates(): Generator<string> {
      if (claims.of(subnet).length === 0) yield* slicesOf(cidr, !isCreator);
    }
    if (countOf(cidr) >= 2 * hosts) await claims.claim(subnet, candidates());
  }

  /** Releases all slices of a subnet. */
  release(subnet: string): Promise<void> {
    return this.#claims.release(subnet);
  }
}

function countOf({ family, length }: Cidr): number {
  return Math.min(MAX_SLICES, 2 ** Math.max(0, LENGTH[family] - length));
}

function* slicesOf(subnet: Cidr, isReversed = false): Generator<string> {
  const length = Math.max(subnet.length, LENGTH[subnet.family]);
  const size = cidrSize(parseCidr(`${subnet.address}/${length}`));
  const count = countOf(subnet);
  for (let index = 0; index < count; index++) {
    const offset = BigInt(isReversed ? count - 1 - index : index) * size;
    yield `${addressFromNumber(addressNumber(subnet.address) + offset)}/${length}`;
  }
}
