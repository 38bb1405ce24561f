/**
 * Encodes and decodes neighbours (ARP and ND entries) for rtnetlink (struct ndmsg and NDA_*). netlink.ts sends these
 * messages to the kernel, to do what `ip neighbour` does.
 */
import { ipFamily } from '../../core/index.ts';
import type { Family } from '../../core/index.ts';
import { AF, familyFrom } from './interface-address.ts';
import {
  address,
  bytes,
  decodeAttributes,
  ifDefined,
  macBytes,
  macText,
  readAddress,
  u32,
} from './attribute.ts';

export const RTM_NEIGHBOUR = { create: 28, delete: 29, get: 30 } as const;

const NDA = { address: 1, mac: 2, ifindex: 8 } as const;
const PERMANENT = 0x80;
/** NTF_USE: the kernel resolves the MAC address, as it does before it sends a packet. */
const USE = 1;
const HEADER = 12; // family, pads, ifindex, state, flags, type
const FLAGS_AT = 10;

export interface Neighbour {
  ifindex: number;
  family: Family;
  address: string;
  /** Empty until it is resolved. */
  mac: string;
  permanent: boolean;
}

function header(af: number, ifindex: number, state: number): Buffer {
  const head = Buffer.alloc(HEADER);
  head[0] = af;
  head.writeInt32LE(ifindex, 4);
  head.writeUInt16LE(state, 8);
  return head;
}

export function encodeNeighbour(neighbour: { ifindex: number; address: string; mac?: string }): Buffer {
  const { ifindex, address: at, mac } = neighbour;
  const known = ifDefined(mac, (value) => bytes(NDA.mac, macBytes(value)));
  const state = mac === undefined ? 0 : PERMANENT;
  return Buffer.concat([header(AF[ipFamily(at)], ifindex, state), address(NDA.address, at), known]);
}

/** Encodes a request that makes the kernel resolve the neighbour's MAC address. */
export function encodeNeighbourUse(neighbour: { ifindex: number; address: string }): Buffer {
  const body = encodeNeighbour(neighbour);
  body.writeUInt8(USE, FLAGS_AT);
  return body;
}

export function encodeNeighbourFilter(ifindex?: number): Buffer {
  return Buffer.concat([Buffer.alloc(HEADER), ifDefined(ifindex, (value) => u32(NDA.ifindex, value))]);
}

/** Returns undefined for other families (forwarding entries of a bridge) and entries without address. */
export function decodeNeighbour(payload: Buffer): Neighbour | undefined {
  if (payload.length < HEADER) return undefined;
  const family = familyFrom(payload.readUInt8());
  const found = decodeAttributes(payload.subarray(HEADER));
  const at = readAddress(found, NDA.address);
  if (family === undefined || at === undefined) return undefined;
  const mac = macText(found.get(NDA.mac) ?? []);
  const permanent = (payload.readUInt16LE(8) & PERMANENT) !== 0;
  return { ifindex: payload.readInt32LE(4), family, address: at, mac, permanent };
}
