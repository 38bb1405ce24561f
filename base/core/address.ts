/**
 * IPv4 and IPv6 addresses and CIDRs. An address is a string in canonical form ("10.210.0.5", "fd00::5"). BPF maps hold
 * 16 bytes, with IPv4-mapped addresses (::ffff:0:0/96, RFC 4291 §2.5.5.2), so that one key type fits both families.
 */
import { isIPv4 } from 'node:net';
import ipaddr from 'ipaddr.js';
import { Netmask } from 'netmask';
import { UserError } from './errors.ts';
import { remembering } from './remembering.ts';

export type Family = 4 | 6;

/** A network prefix; `address` is its first address, `text` its canonical form. */
export interface Cidr {
  readonly family: Family;
  readonly address: string;
  readonly length: number;
  readonly text: string;
}

const MAPPED = Buffer.from('00000000000000000000ffff', 'hex');
const ZERO = Buffer.alloc(16);
/** The size of the caches. Periodic tasks parse the same few subnets and host addresses repeatedly. */
const MAX_REMEMBERED = 2_048;

const cachedBytes = remembering((address: string) => ipaddr.parse(address).toByteArray(), MAX_REMEMBERED);
const cachedCidr = remembering(parseNewCidr, MAX_REMEMBERED);

/**
 * Returns the canonical text of an address, or undefined if it is not valid. Rejects short, octal and hexadecimal forms
 * ("10.1", "010.0.0.1"), zones, and "::10.0.0.1", which the parser would read as an IPv4-mapped address.
 */
export function tryAddress(text: string): string | undefined {
  if (isIPv4(text)) return text;
  if (!text.includes(':') || /%|^::\d+\./.test(text) || !ipaddr.IPv6.isValid(text)) return undefined;
  return new ipaddr.IPv6(ipaddr.IPv6.parse(text).parts).toRFC5952String();
}

/**
 * Returns the canonical text of an address. Throws BAD_ADDRESS.
 * @error BAD_ADDRESS The text is not a complete IP address. Short forms (`10.1`), octal numbers and zones
 * (`fe80::1%eth0`) are not accepted.
 */
export function parseAddress(text: string): string {
  const address = tryAddress(text);
  if (address === undefined) throw new UserError('BAD_ADDRESS', `"${text}" is not an IP address`);
  return address;
}

export function ipFamily(address: string): Family {
  return address.includes(':') ? 6 : 4;
}

/** Returns the address as 16 bytes in network order; IPv4 addresses as IPv4-mapped ones. */
export function addressBytes(address: string): Buffer {
  if (address === '::') return Buffer.alloc(16); // most entries of BPF maps contain it
  if (!isIPv4(address)) {
    const bytes = unmappedBytes(address);
    return bytes.length === 16 ? bytes : Buffer.concat([MAPPED, bytes]);
  }
  // This runs for each map entry and each route, and reading the digits is several times faster than `split`.
  const bytes = Buffer.allocUnsafe(16).fill(0);
  bytes.set(MAPPED);
  for (let at = 0, to = MAPPED.length; at < address.length; at++) {
    if (address[at] === '.') to++;
    else bytes[to] = 10 * bytes[to]! + Number(address[at]);
  }
  return bytes;
}

/** Returns the 4 or 16 bytes of an address. */
function unmappedBytes(address: string): Buffer {
  return Buffer.from(isIPv4(address) ? address.split('.').map(Number) : cachedBytes(address));
}

/** Reads the 16 bytes at `offset`; the inverse of `addressBytes`. */
export function addressFromBytes(bytes: Uint8Array, offset = 0): string {
  const end = offset + 16;
  if (MAPPED.compare(bytes, offset, end - 4) === 0) return bytes.subarray(end - 4, end).join('.');
  if (ZERO.compare(bytes, offset, end) === 0) return '::'; // most entries of BPF maps contain it
  return new ipaddr.IPv6([...bytes.subarray(offset, end)]).toRFC5952String();
}

/** The error of `parseCidr`. Its fields let a caller word the message in another way. */
export class CidrError extends UserError {
  /** What is wrong, as words that follow the quoted text: "has host bits set". */
  readonly problem: string;
  /** What to write instead. It is also in either the message or the hint. */
  readonly remedy: string;

  constructor(text: string, problem: string, advice: { detail: string } | { hint: string }) {
    const isHint = 'hint' in advice;
    super('BAD_CIDR', `"${text}" ${problem}${isHint ? '' : `: ${advice.detail}`}`, isHint ? advice : {});
    this.problem = problem;
    this.remedy = isHint ? advice.hint : advice.detail;
  }
}

/**
 * Parses a CIDR. An address without a length is a CIDR with one address. Throws BAD_CIDR, also if host bits are set.
 * @error BAD_CIDR The text is not an address prefix such as `10.0.0.0/8`, or its address has bits set beyond the prefix
 * length (host bits). For example, write `10.0.0.0/24` instead of `10.0.0.5/24`.
 */
export function parseCidr(text: string): Cidr {
  return cachedCidr(text);
}

function parseNewCidr(text: string): Cidr {
  const bad = (detail: string): CidrError => new CidrError(text, 'is not a CIDR', { detail });
  const parts = text.split('/');
  const base = tryAddress(parts[0] ?? '');
  if (base === undefined || parts.length > 2) throw bad('write address/length, as in 10.0.0.0/8');
  const family = ipFamily(base);
  const maxLength = addressBits(family);
  const digits = parts[1] ?? String(maxLength);
  if (!/^(0|[1-9]\d{0,2})$/.test(digits) || Number(digits) > maxLength)
    throw bad(`the prefix length must be between 0 and ${maxLength}`);
  const length = Number(digits);
  const first = length === maxLength ? base : firstAddress(base, length);
  if (first !== base) throw new CidrError(text, 'has host bits set', { hint: `write ${first}/${length}` });
  return { family, address: base, length, text: `${base}/${length}` };
}

/** Clears the host bits. An IPv4-mapped result becomes an IPv4 address, so no IPv6 CIDR stands for IPv4 addresses. */
function firstAddress(address: string, length: number): string {
  return canonical(new Netmask(address, length).base);
}

/** Returns an address of netmask as the rest of weir writes it. The two differ only if it begins with zeros. */
function canonical(address: string): string {
  return address.startsWith('::') ? addressFromBytes(addressBytes(address)) : address;
}

/** Whether `outer` contains every address of `inner`, a CIDR or an address. */
export function cidrContains(outer: Cidr, inner: Cidr | string): boolean {
  const other = typeof inner === 'string' ? parseCidr(inner) : inner;
  if (outer.family !== other.family || other.length < outer.length) return false;
  const [a, b] = [networkBytes(outer), networkBytes(other)];
  const whole = outer.length >> 3;
  if (a.compare(b, 0, whole, 0, whole) !== 0) return false;
  // compare the remaining bits of the prefix, in its last, partial byte
  return ((a[whole] ?? 0) ^ (b[whole] ?? 0)) >> (8 - (outer.length & 7)) === 0;
}

/** Caches the bytes of parsed CIDRs, because each CIDR is compared with hundreds of others. */
const BYTES = new WeakMap<Cidr, Buffer>();

function networkBytes(cidr: Cidr): Buffer {
  let bytes = BYTES.get(cidr);
  if (bytes === undefined) {
    bytes = unmappedBytes(cidr.address);
    BYTES.set(cidr, bytes);
  }
  return bytes;
}

export function cidrsOverlap(a: Cidr, b: Cidr): boolean {
  return cidrContains(a, b) || cidrContains(b, a);
}

/** Returns the number of bits of an address. */
export function addressBits(family: Family): 32 | 128 {
  return family === 4 ? 32 : 128;
}

/** Returns the CIDR that has only this address. */
export function hostPrefix(address: string): string {
  return `${address}/${addressBits(ipFamily(address))}`;
}

/** Returns the number of addresses in a CIDR, including the first and the last. */
export function cidrSize(cidr: Cidr): bigint {
  return cidr.family === 4 ? BigInt(new Netmask(cidr.text).size) : 1n << BigInt(128 - cidr.length);
}

/** Returns the 16 bytes of an address as one number. */
export function addressNumber(address: string): bigint {
  return BigInt(`0x${addressBytes(address).toString('hex')}`);
}

/** The inverse of `addressNumber`. */
export function addressFromNumber(number: bigint): string {
  return addressFromBytes(Buffer.from(number.toString(16).padStart(32, '0'), 'hex'));
}

/** Returns the CIDR of the given prefix length that contains an address. */
export function prefixAround(address: string, length: number): Cidr {
  return parseCidr(`${firstAddress(address, length)}/${length}`);
}

/** Returns the highest address of a CIDR. In an IPv4 subnet, that is the broadcast address. */
export function lastAddress(cidr: Cidr): string {
  const { broadcast, last } = new Netmask(cidr.text);
  return canonical(broadcast ?? last);
}

/** Smallest MTU of IPv6 (RFC 8200 section 5). Linux removes IPv6 from a device with less. */
export const IPV6_MTU = 1280;

/** Whether an address is a loopback or unspecified one. A connection to it stays with its sender. */
export function leadsToSender(address: string): boolean {
  return address.startsWith('127.') || ['::1', '0.0.0.0', '::'].includes(address);
}
