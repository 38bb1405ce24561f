/**
 * A rule of the host firewall can name a large list of addresses, as in `weir firewall set @office:22`. The user
 * creates such an "address set" with `weir block import --list office --set`: it is stored like a block list, but
 * blocks nothing. This file converts it to an interval set of nf_tables, which the firewall's rules match in the
 * kernel.
 *
 * Each entry is a `Prefix`: four 32-bit words of an IPv6 address, and at index 4 the prefix length. An IPv4 address is
 * in the last word, and its length counts from 96.
 */
import { createHash } from 'node:crypto';
import type { Family } from '../../base/core/index.ts';
import { type Bound, nft, type NftSet } from '../../base/kernel/index.ts';
import { digestInTurns, enclosing, type Entries, prefixNumber, tryAddressPrefix } from '../block/index.ts';

/** Returns the addresses of a set; undefined if the host has no such set. */
export type SetLookup = (name: string) => Entries | undefined;

const digests = new WeakMap<Entries, string>();

/** Returns a test of whether an address is in a named set. It is used where the agent computes a verdict itself. */
export function setMembership(lookup: SetLookup): (name: string, address: string) => boolean {
  return (name, address) => {
    const [entries, prefix] = [lookup(name), tryAddressPrefix(address)];
    return (
      entries !== undefined &&
      prefix !== undefined &&
      // `until` is the expiry time of exactly that prefix, or 0 if the set lacks it.
      enclosing(prefix).some((outer) => entries.until(outer) > 0)
    );
  };
}

/** Hashes a set in advance without blocking the event loop, so that `kernelSet` finds the digest in the cache. */
export async function prepareDigest(entries: Entries | undefined): Promise<void> {
  if (entries !== undefined && !digests.has(entries))
    digests.set(entries, await digestInTurns(createHash('sha256'), entries));
}

/**
 * Returns the nf_tables set with the addresses of one family. Its name contains a hash of the entries, so each version
 * is a separate set in the kernel.
 */
export function kernelSet(name: string, entries: Entries, family: Family): NftSet {
  const digest = digests.get(entries) ?? createHash('sha256').update(entries.words).digest('hex');
  digests.set(entries, digest);
  return {
    name: `set-${name}-ipv${family}-${digest.slice(0, 16)}`,
    key: [nft.SOURCE[family]],
    hasIntervals: true,
    bounds: () => (family === 4 ? ipv4Bounds : ipv6Bounds)(entries),
  };
}

/**
 * Yields the bounds of each run of overlapping or adjacent entries: its first address, and the first address after it.
 * A run that ends at 255.255.255.255 has no upper bound.
 */
function* ipv4Bounds(entries: Entries): Generator<Bound> {
  // All bounds share this buffer, so the caller must use each one before it takes the next.
  const key = Buffer.alloc(4);
  const bound = (address: number, isEnd: boolean): Bound => (key.writeUInt32BE(address), { key, isEnd });
  let end = -1;
  for (const prefix of entries.ofFamily(4)) {
    const first = prefix[3];
    if (first > end && end >= 0) yield bound(end, true);
    if (first > end) yield bound(first, false);
    end = Math.max(end, first + 2 ** (128 - prefix[4]));
  }
  if (end >= 0 && end < 2 ** 32) yield bound(end, true);
}

/** Does what `ipv4Bounds` does for IPv6. It needs bigints, which are several times slower. */
function* ipv6Bounds(entries: Entries): Generator<Bound> {
  const key = Buffer.alloc(16);
  const view = new DataView(key.buffer, key.byteOffset);
  const bound = (address: bigint, isEnd: boolean): Bound => {
    view.setBigUint64(0, address >> 64n);
    view.setBigUint64(8, address);
    return { key, isEnd };
  };
  let end = -1n;
  for (const prefix of entries.ofFamily(6)) {
    const first = prefixNumber(prefix);
    if (first > end && end >= 0n) yield bound(end, true);
    if (first > end) yield bound(first, false);
    const after = first + (1n << BigInt(128 - prefix[4]));
    if (after > end) end = after;
  }
  if (end >= 0n && end < 1n << 128n) yield bound(end, true);
}
