/** The sets of addresses that rules name as `@NAME`. They are lists of features/block/ that block nobody. */
import { createHash } from 'node:crypto';
import type { Family } from '../../base/core/index.ts';
import { nft, type NftSet } from '../../base/kernel/index.ts';
import { enclosing, type Entries, isIpv4, prefixNumber, tryAddressPrefix } from '../block/index.ts';

/** Returns the addresses of a set; undefined if the host has no such set. */
export type SetLookup = (name: string) => Entries | undefined;

const digests = new WeakMap<Entries, string>();

export function setMembership(lookup: SetLookup): (name: string, address: string) => boolean {
  return (name, address) => {
    const [entries, prefix] = [lookup(name), tryAddressPrefix(address)];
    return (
      entries !== undefined &&
      prefix !== undefined &&
      enclosing(prefix).some((outer) => entries.until(outer) > 0)
    );
  };
}

/** Returns the set of nf_tables with the addresses of a family. Its name follows from them, so a new version is a new set. */
export function kernelSet(name: string, entries: Entries, family: Family): NftSet {
  const digest =
    digests.get(entries) ?? createHash('sha256').update(entries.words).digest('hex').slice(0, 16);
  digests.set(entries, digest);
  return {
    name: `set-${name}-ipv${family}-${digest}`,
    key: [nft.SOURCE[family]],
    hasIntervals: true,
    bounds: () => bounds(entries, family),
  };
}

/** Yields the first address of each run of entries that overlap or touch, and the first one after it. */
function* intervals(entries: Entries, family: Family): Generator<[first: bigint, end: bigint]> {
  let open: [bigint, bigint] | undefined;
  for (const [prefix] of entries) {
    if (isIpv4(prefix) !== (family === 4)) continue;
    const first = family === 4 ? BigInt(prefix[3]) : prefixNumber(prefix);
    const end = first + (1n << BigInt(128 - prefix[4]));
    if (open === undefined || first > open[1]) {
      if (open !== undefined) yield open;
      open = [first, end];
    } else if (end > open[1]) open[1] = end;
  }
  if (open !== undefined) yield open;
}

/** The last address of all has no bound after it. */
function* bounds(entries: Entries, family: Family): Generator<{ key: Uint8Array; isEnd: boolean }> {
  const [bytes, bits] = [Buffer.alloc(16), family === 4 ? 32 : 128];
  const encode = (value: bigint): Uint8Array => {
    bytes.writeBigUInt64BE(value >> 64n, 0);
    bytes.writeBigUInt64BE(BigInt.asUintN(64, value), 8);
    return bytes.subarray(-bits / 8);
  };
  for (const [first, end] of intervals(entries, family)) {
    yield { key: encode(first), isEnd: false };
    if (end < 1n << BigInt(bits)) yield { key: encode(end), isEnd: true };
  }
}
