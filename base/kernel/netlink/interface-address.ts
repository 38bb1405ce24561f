/**
 * Encodes and decodes interface addresses for rtnetlink (struct ifaddrmsg and IFA_*). netlink.ts sends these messages
 * to the kernel, to do what `ip address` does.
 */
import { parseAddress, UserError } from '../../core/index.ts';
import type { Family } from '../../core/index.ts';
import {
  address,
  bytes,
  decodeAttributes,
  ifDefined,
  readAddress,
  readU32,
  u32,
  withoutUndefined,
} from './attribute.ts';

export const RTM_ADDRESS = { create: 20, delete: 21, get: 22 } as const;

const IFA = { address: 1, local: 2, broadcast: 4, lifetimes: 6, flags: 8, metric: 9 } as const;
/** Flags of IPv6 addresses that are no suitable source address (IFA_F_*). */
const STATE = { temporary: 0x1, failed: 0x8, deprecated: 0x20, tentative: 0x40 } as const;
const NO_DUPLICATE_DETECTION = 0x2;
const NO_PREFIX_ROUTE = 0x200;
const FOREVER = 0xffff_ffff;

/** Scopes of addresses and routes (RT_SCOPE_*). */
export const SCOPE = { global: 0, site: 200, link: 253, host: 254, nowhere: 255 } as const;
export type Scope = keyof typeof SCOPE;

export const AF = { 4: 2, 6: 10 } as const;

/** Converts an AF_* number to an IP version; undefined for other families. */
export function familyFrom(af: number): Family | undefined {
  return af === AF[4] ? 4 : af === AF[6] ? 6 : undefined;
}

export function scopeFrom(value: number): Scope {
  const found = Object.entries(SCOPE).find(([, number]) => number === value);
  return (found?.[0] ?? 'global') as Scope;
}

export interface InterfaceAddress {
  ifindex: number;
  family: Family;
  address: string;
  /** Prefix length. */
  length: number;
  /** The other end of a point-to-point link. The prefix length then belongs to this address. */
  peer?: string;
  /** The broadcast address, if it has been given one. It need not be the last one of the subnet. */
  broadcast?: string;
  scope: Scope;
  /** A privacy address, which changes every day. */
  temporary: boolean;
  /** Whether duplicate address detection has succeeded and the address is not deprecated. */
  usable: boolean;
  /** Metric of its prefix route, if it has been given one. */
  metric?: number;
}

export interface AddressOptions {
  scope?: Scope;
  /** Prevents the kernel from adding a route for the prefix. */
  noPrefixRoute?: boolean;
  metric?: number;
  /** Time after which the kernel removes the address. Default: never. */
  validSeconds?: number | undefined;
  /** Keeps the kernel from choosing an IPv6 address as a source. */
  isDeprecated?: boolean;
}

/**
 * Returns address and prefix length of an interface address like "10.210.0.1/24". Unlike a CIDR it may have host
 * bits.
 */
export function splitPrefix(prefix: string): { address: string; length: number; family: Family } {
  const [base = '', digits, ...rest] = prefix.split('/');
  const parsed = parseAddress(base);
  const family = parsed.includes(':') ? 6 : 4;
  const max = family === 4 ? 32 : 128;
  const length = digits === undefined ? max : Number(digits);
  if (rest.length > 0 || digits === '' || !Number.isInteger(length) || length < 0 || length > max) {
    throw new UserError('BAD_ADDRESS', `"${prefix}" is not an address with a prefix length`);
  }
  return { address: parsed, length, family };
}

export function encodeAddress(ifindex: number, prefix: string, options: AddressOptions = {}): Buffer {
  const { address: own, length, family } = splitPrefix(prefix);
  const head = Buffer.alloc(8); // family, prefix length, flags, scope, index
  head.set([AF[family], length, 0, SCOPE[options.scope ?? 'global']]);
  head.writeUInt32LE(ifindex, 4);
  // duplicate address detection would make an IPv6 address unusable for a second
  const flags =
    (family === 6 ? NO_DUPLICATE_DETECTION : 0) | (options.noPrefixRoute === true ? NO_PREFIX_ROUTE : 0);
  return Buffer.concat([
    head,
    address(IFA.local, own),
    address(IFA.address, own),
    u32(IFA.flags, flags),
    ifDefined(options.metric, (metric) => u32(IFA.metric, metric)),
    ...lifetimes(options),
  ]);
}

function lifetimes({ validSeconds = FOREVER, isDeprecated = false }: AddressOptions): Buffer[] {
  if (validSeconds === FOREVER && !isDeprecated) return [];
  const times = Buffer.alloc(16); // struct ifa_cacheinfo
  times.writeUInt32LE(isDeprecated ? 0 : validSeconds);
  times.writeUInt32LE(validSeconds, 4);
  return [bytes(IFA.lifetimes, times)];
}

/** Encodes the header of a request for all addresses. */
export function encodeAddressHeader(): Buffer {
  return Buffer.alloc(8);
}

/** Returns undefined for other families and invalid messages. */
export function decodeAddress(payload: Buffer): InterfaceAddress | undefined {
  if (payload.length < 8) return undefined;
  const [af = 0, length = 0, shortFlags = 0, scope = 0] = payload;
  const found = decodeAttributes(payload.subarray(8));
  const address = readAddress(found, IFA.address);
  const own = readAddress(found, IFA.local) ?? address; // on a point-to-point link `local` is the own address
  const family = familyFrom(af);
  if (own === undefined || family === undefined) return undefined;
  const flags = readU32(found, IFA.flags) ?? shortFlags;
  // for IPv4 the first flag means a secondary address
  const state = family === 6 ? flags : 0;
  return {
    ifindex: payload.readUInt32LE(4),
    family,
    address: own,
    length,
    scope: scopeFrom(scope),
    temporary: (state & STATE.temporary) !== 0,
    usable: (state & (STATE.failed | STATE.deprecated | STATE.tentative)) === 0,
    ...withoutUndefined({
      peer: address === own ? undefined : address,
      broadcast: readAddress(found, IFA.broadcast),
      metric: readU32(found, IFA.metric),
    }),
  };
}
