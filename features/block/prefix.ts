/**
 * Parses, formats and compares the IP addresses and CIDRs of block lists (`weir block`). A `Prefix` holds one as five
 * numbers, which is fast enough for lists of 100,000 entries. IPv4 is mapped into ::ffff:0:0/96, so both families share
 * the code.
 *
 * For example, 192.0.2.0/24 is [0, 0, 0xffff, 0xc0000200, 120]. So `prefix[4]` is the length, 96 higher for IPv4.
 */
import { addressBytes, addressFromBytes, tryAddress } from '../../base/core/index.ts';

/** Four words of the address, the most significant first, and a prefix length from 0 to 128. Host bits are zero. */
export type Prefix = readonly [number, number, number, number, length: number];

export const ADDRESS_BITS = 128;
const MAPPED_BITS = 96;
/** The third word of an IPv4 address. */
export const MAPPED = 0xffff;
const OCTET = '(25[0-5]|2[0-4]\\d|1\\d\\d|[1-9]?\\d)';
const IPV4 = new RegExp(`^${OCTET}\\.${OCTET}\\.${OCTET}\\.${OCTET}$`);

export function isIpv4(prefix: Prefix): boolean {
  return prefix[2] === MAPPED && prefix[0] === 0 && prefix[1] === 0 && prefix[4] >= MAPPED_BITS;
}

export function prefixFromBytes(bytes: Buffer, at = 0, length = ADDRESS_BITS): Prefix {
  const word = (index: number): number => bytes.readUInt32BE(at + 4 * index);
  return [word(0), word(1), word(2), word(3), length];
}

export function writeAddress(prefix: Prefix, bytes: Buffer, at: number): void {
  for (let word = 0; word < 4; word++) bytes.writeUInt32BE(prefix[word] ?? 0, at + 4 * word);
}

/** Returns undefined if the text is not an address. */
export function tryAddressPrefix(text: string): Prefix | undefined {
  const [, a, b, c, d] = IPV4.exec(text) ?? [];
  if (a !== undefined)
    return [0, 0, MAPPED, ((Number(a) * 256 + Number(b)) * 256 + Number(c)) * 256 + Number(d), ADDRESS_BITS];
  const address = tryAddress(text);
  return address === undefined ? undefined : prefixFromBytes(addressBytes(address));
}

/** Reads an address or a CIDR, and clears host bits. Returns undefined for other text. */
export function tryPrefix(text: string): Prefix | undefined {
  const slash = text.indexOf('/');
  if (slash < 0) return tryAddressPrefix(text);
  const [address, digits] = [tryAddressPrefix(text.slice(0, slash)), text.slice(slash + 1)];
  const length = Number(digits) + (text.includes(':') ? 0 : MAPPED_BITS);
  return address && /^\d{1,3}$/.test(digits) && length <= ADDRESS_BITS ? shorten(address, length) : undefined;
}

/** Returns the prefix of that length which contains `prefix`. */
export function shorten([a, b, c, d]: Prefix, length: number): Prefix {
  const mask = (word: number, bits: number): number => {
    if (bits <= 0) return 0;
    return bits >= 32 ? word : (word & (-1 << (32 - bits))) >>> 0;
  };
  return [mask(a, length), mask(b, length - 32), mask(c, length - 64), mask(d, length - 96), length];
}

/** Returns a prefix and all shorter prefixes of its family that contain it, the longest first. */
export function enclosing(prefix: Prefix): Prefix[] {
  const shortest = isIpv4(prefix) ? MAPPED_BITS : 0;
  return Array.from({ length: prefix[4] - shortest + 1 }, (_, step) => shorten(prefix, prefix[4] - step));
}

export function contains(outer: Prefix, inner: Prefix): boolean {
  if (outer[4] > inner[4] || isIpv4(outer) !== isIpv4(inner)) return false;
  return shorten(inner, outer[4]).every((word, index) => word === outer[index]);
}

/** Returns a CIDR, or an address without its length. */
export function prefixText(prefix: Prefix): string {
  const bytes = Buffer.allocUnsafe(16);
  writeAddress(prefix, bytes, 0);
  const address = addressFromBytes(bytes);
  return prefix[4] === ADDRESS_BITS
    ? address
    : `${address}/${prefix[4] - (isIpv4(prefix) ? MAPPED_BITS : 0)}`;
}

/** Returns the fewest prefixes that contain exactly the addresses from `first` to `last`; none if `last` is lower. */
export function prefixesOfRange(first: Prefix, last: Prefix): Prefix[] {
  const prefixes: Prefix[] = [];
  const end = prefixNumber(last) + 1n;
  // the prefixes first grow, and then shrink
  for (let [at, bits] = [prefixNumber(first), 0n]; at < end;) {
    while (((at >> bits) & 1n) === 0n && at + (2n << bits) <= end) bits++;
    while (at + (1n << bits) > end) bits--;
    const word = (shift: bigint): number => Number(BigInt.asUintN(32, at >> shift));
    prefixes.push([word(96n), word(64n), word(32n), word(0n), ADDRESS_BITS - Number(bits)]);
    at += 1n << bits;
  }
  return prefixes;
}

/** Returns the fewest prefixes that contain exactly the addresses of `outer` that are in none of `holes`. */
export function prefixesAround(outer: Prefix, holes: readonly Prefix[]): Prefix[] {
  const inner = holes.filter((hole) => contains(outer, hole));
  if (inner.length === 0) return [outer];
  if (inner.some((hole) => hole[4] === outer[4])) return [];
  const [a, b, c, d, length] = outer;
  // Split `outer` into its halves. The upper one has the first bit after the prefix set.
  const upper = (word: number, index: number): number =>
    index === length >> 5 ? word + 2 ** (31 - (length & 31)) : word;
  const halves: Prefix[] = [
    [a, b, c, d, length + 1],
    [upper(a, 0), upper(b, 1), upper(c, 2), upper(d, 3), length + 1],
  ];
  return halves.flatMap((half) => prefixesAround(half, inner));
}

/** Returns the first address of a prefix as a 128-bit number. */
export function prefixNumber(prefix: Prefix): bigint {
  return prefix.slice(0, 4).reduce((sum, word) => (sum << 32n) | BigInt(word), 0n);
}
