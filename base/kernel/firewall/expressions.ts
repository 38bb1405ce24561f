/**
 * The building blocks of the firewall rules that weir writes to nf_tables. weir uses netlink and not the command nft,
 * so each function here encodes one condition or statement in the kernel's binary form. It is the same form that nft
 * writes, so that administrators can still list the rule set with nft and load it again.
 *
 * A rule is a list of terms, conditions first: `[input('eth0'), protocol(TCP), drop]` is nft's `iifname eth0 meta l4proto
 * tcp drop`. A condition loads a field into a register and compares it. The bare numbers in `u32be(1, …)` are attribute
 * types from linux/netfilter/nf_tables.h.
 */
import { ipFamily, TCP } from '../../core/index.ts';
import type { Cidr, Family } from '../../core/index.ts';
import { bytes, nested, rawAddress, text, u32be, u64be } from '../netlink/attribute.ts';
import type { Extension } from './chain.ts';

/** One condition or statement. */
export type Term = readonly Buffer[];
export type Rule = readonly Term[];

/** A field of a packet or of its metadata, which a rule can load into a register. */
export interface Field {
  /** Its number among the types of the command nft. */
  type: number;
  size: number;
  /** Whether it is a number in the host's byte order. */
  isHostOrder?: true;
  load: (register: number) => Buffer;
}

/** A set or a map, as far as rules need to know it. */
export interface SetKey {
  name: string;
  key: readonly Field[];
}

export interface PortRange {
  first: number;
  last: number;
}

const META = {
  etherType: 1,
  priority: 2,
  mark: 3,
  inputIndex: 4,
  input: 6,
  output: 7,
  family: 15,
  protocol: 16,
  frame: 19,
  inputGroup: 21,
  outputGroup: 22,
  decrypted: 25,
} as const;
const HEADER = { link: 0, network: 1, transport: 2 } as const;
const OPERATOR = { equal: 0, notEqual: 1, less: 2, atMost: 3, atLeast: 5 } as const;
const CT = { state: 0, direction: 1, status: 2, labels: 13, zone: 17 } as const;
const STATE = { invalid: 1, established: 2, related: 4, new: 8, untracked: 64 } as const;
const STATUS = { expected: 1, assured: 1 << 2, confirmed: 1 << 3, snat: 1 << 4, dnat: 1 << 5 } as const;
const NAT = { source: 0, destination: 1 } as const;
const HAS_PORTS = 2; // NF_NAT_RANGE_PROTO_SPECIFIED
const NFPROTO = { 4: 2, 6: 10 } as const;
/** Registers 1 to 4 have 16 bytes. From 8 on, the same memory is numbered in words. Register 0 has the verdict. */
const FIRST_WORD = 8;
const LOOPBACK = { 4: '127.0.0.1', 6: '::1' } as const;
const LOGGED_BYTES = 256;
const LOOPBACK_INDEX = 1;
const ROUTE_TYPE = { local: 2, broadcast: 3, anycast: 4 } as const;
const FIB = { source: 1, destination: 2, input: 8 } as const;

function expression(name: string, ...data: Buffer[]): Buffer {
  return nested(1, text(1, name), nested(2, ...data));
}

function word(value: number): Buffer {
  return Buffer.from(Uint32Array.of(value).buffer);
}

function portBytes(port: number): Buffer {
  return Buffer.of(port >> 8, port);
}

function meta(key: number, register = 1): Buffer {
  return expression('meta', u32be(1, register), u32be(2, key));
}

function connection(key: number): Buffer {
  return expression('ct', u32be(1, 1), u32be(2, key));
}

function immediate(value: Uint8Array, register = 1): Buffer {
  return expression('immediate', u32be(1, register), nested(2, bytes(1, value)));
}

function compare(value: Uint8Array, operator: number = OPERATOR.equal): Buffer {
  return expression('cmp', u32be(1, 1), u32be(2, operator), nested(3, bytes(1, value)));
}

function bitwise(and: Uint8Array, xor: Uint8Array = Buffer.alloc(and.length)): Buffer {
  const operands = [nested(4, bytes(1, and)), nested(5, bytes(1, xor))];
  return expression('bitwise', u32be(1, 1), u32be(2, 1), u32be(3, and.length), ...operands); // source, result, length
}

function payload(header: number, offset: number, size: number, type = 0): Field {
  const place = [u32be(2, header), u32be(3, offset), u32be(4, size)];
  return { type, size, load: (register) => expression('payload', u32be(1, register), ...place) };
}

export const SOURCE = { 4: payload(HEADER.network, 12, 4, 7), 6: payload(HEADER.network, 8, 16, 8) } as const;
export const DESTINATION = {
  4: payload(HEADER.network, 16, 4, 7),
  6: payload(HEADER.network, 24, 16, 8),
} as const;
export const PROTOCOL: Field = { type: 12, size: 1, load: (register) => meta(META.protocol, register) };
export const PRIORITY: Field = {
  type: 23,
  size: 4,
  isHostOrder: true,
  load: (register) => meta(META.priority, register),
};
export const ETHER_TYPE: Field = { type: 10, size: 2, load: (register) => meta(META.etherType, register) };
export const OUTPUT: Field = {
  type: 41,
  size: 16,
  isHostOrder: true,
  load: (register) => meta(META.output, register),
};
export const SOURCE_PORT = payload(HEADER.transport, 0, 2, 13);
export const PORT = payload(HEADER.transport, 2, 2, 13);

/** Returns the bytes that fields take in a key, where each one fills whole words. */
export function lengthOf(fields: readonly Field[]): number {
  return fields.reduce((sum, { size }) => sum + Math.ceil(size / 4) * 4, 0);
}

function loadAll(fields: readonly Field[], register = 1): Buffer[] {
  const first = FIRST_WORD + (register - 1) * 4;
  return fields.map(({ load }, at) => load(first + lengthOf(fields.slice(0, at)) / 4));
}

/** Looks up the packet's key in a map, and leaves the value in `register`. */
function lookUp({ name, key }: SetKey, register: number): Buffer[] {
  return [
    ...loadAll(key, register),
    expression('lookup', text(1, name), u32be(2, register), u32be(3, register)),
  ];
}

// Conditions

/** Encodes a device name. Without the terminating zero, it matches as a prefix. */
function deviceName(name: string): Buffer {
  return Buffer.from(name.endsWith('+') ? name.slice(0, -1) : `${name}\0`);
}

function device(key: number, name: string, operator?: number): Term {
  return [meta(key), compare(deviceName(name), operator)];
}

/**
 * Matches the input device. Rules use names, because a saved rule set with the index of a missing device does not load.
 * A name that ends with "+" is a prefix.
 */
export const input = (name: string): Term => device(META.input, name);
export const output = (name: string): Term => device(META.output, name);
export const notInput = (name: string): Term => device(META.input, name, OPERATOR.notEqual);
export const notOutput = (name: string): Term => device(META.output, name, OPERATOR.notEqual);
export const inGroup = (side: 'input' | 'output', group: number): Term => [
  meta(META[`${side}Group`]),
  compare(word(group)),
];

/**
 * Matches a device whose name has this many lower-case letters and digits. They all have the bit of a space, which the
 * zero behind the name lacks. So mask and value are spaces, which nft can list and load.
 */
export function nameLength(side: 'input' | 'output', length: number): Term {
  const spaces = (count: number): Buffer => Buffer.alloc(16).fill(' ', 0, count);
  return [meta(META[side]), bitwise(spaces(length + 1)), compare(spaces(length))];
}

/**
 * The characters that `nameLength` accepts and that are no hex digits, as pairs of a mask and a value: h to o, p to z,
 * g, the signs from the space to "/", and the three other groups of signs. Both are printable, so nft can load them.
 */
const NOT_HEX = ['hh', 'pp', 'gg', 'p ', 'z:', '|<', 'w`'];

/**
 * Returns alternatives, one of which matches if a device's name has no hex digit at `index`. They must follow
 * `nameLength`.
 */
export function notHexAt(side: 'input' | 'output', index: number): Term[] {
  const at = (character: string): Buffer => Buffer.from(`${' '.repeat(index)}${character}`.padEnd(16, '\0'));
  return NOT_HEX.map(([mask = '', value = '']) => [meta(META[side]), bitwise(at(mask)), compare(at(value))]);
}

export const etherType = (type: number): Term => [meta(META.etherType), compare(portBytes(type))];
/** Matches the operation "reply". It must follow a condition on the type of the frame. */
export const isArpReply: Term = [payload(HEADER.network, 6, 2).load(1), compare(portBytes(2))];
export const hasInput: Term = [meta(META.inputIndex), compare(word(0), OPERATOR.notEqual)];
export const protocol = (number: number): Term => [meta(META.protocol), compare(Buffer.of(number))];
export const priority = (value: number): Term => [meta(META.priority), compare(word(value))];
export const icmpType = (type: number): Term => [
  payload(HEADER.transport, 0, 1).load(1),
  compare(Buffer.of(type)),
];
/** Matches a TCP segment that has these flags and no others. */
export const tcpFlags = (flags: number): Term => [
  ...protocol(TCP),
  payload(HEADER.transport, 13, 1).load(1),
  compare(Buffer.of(flags)),
];
/** Matches a TCP segment that has this flag, whatever its other flags are. */
export const hasTcpFlag = (flag: number): Term => [
  ...protocol(TCP),
  payload(HEADER.transport, 13, 1).load(1),
  bitwise(Buffer.of(flag)),
  compare(Buffer.of(flag)),
];
/** Matches if the packet's route has an IPsec transformation (`rt ipsec exists`). */
export const hasIpsec: Term = [expression('rt', u32be(1, 1), u32be(2, 4)), compare(Buffer.of(1))];
export const isMulticastFrame: Term = [meta(META.frame), compare(Buffer.of(2))];
/** Matches if the packet has arrived through IPsec (`meta ipsec exists`). */
export const wasEncrypted: Term = [meta(META.decrypted), compare(Buffer.of(1))];

/** Matches if the source or the destination, as `side` selects, is in a prefix. */
export function within(side: typeof SOURCE, { family, address, length }: Cidr): Term {
  const { size, load } = side[family];
  const mask = Buffer.alloc(size).map((_, at) => 0xff00 >> Math.min(Math.max(length - at * 8, 0), 8));
  return [load(1), ...(length < size * 8 ? [bitwise(mask)] : []), compare(rawAddress(address))];
}

export function ports({ load }: Field, { first, last }: PortRange): Term {
  if (first === last) return [load(1), compare(portBytes(first))];
  return [load(1), compare(portBytes(first), OPERATOR.atLeast), compare(portBytes(last), OPERATOR.atMost)];
}

export function icmpTypes({ first, last }: PortRange): Term {
  if (first === last) return icmpType(first);
  const limits = [compare(Buffer.of(first), OPERATOR.atLeast), compare(Buffer.of(last), OPERATOR.atMost)];
  return [payload(HEADER.transport, 0, 1).load(1), ...limits];
}

/** Matches the IP version. In a table of the family `inet`, this must precede conditions on addresses. */
export const ipVersion = (family: Family): Term => [meta(META.family), compare(Buffer.of(NFPROTO[family]))];

function addressType(key: number, type: keyof typeof ROUTE_TYPE): Term {
  // register, result: type of the address, key
  return [expression('fib', u32be(1, 1), u32be(2, 3), u32be(3, key)), compare(word(ROUTE_TYPE[type]))];
}

/** Matches if the source or the destination, as `side` selects, is an address of the host. */
export function isLocal(side: typeof SOURCE): Term {
  return addressType(side === SOURCE ? FIB.source : FIB.destination, 'local');
}

/** Matches if the route to the destination leads to this device. */
export function routedTo(name: string): Term {
  // register, result: name of the device, key
  return [expression('fib', u32be(1, 1), u32be(2, 2), u32be(3, FIB.destination)), compare(deviceName(name))];
}

/** Matches the type of the destination address, as the routing table has it. */
export const isTo = (type: keyof typeof ROUTE_TYPE): Term => addressType(FIB.destination, type);
/** Matches if the destination is an address of the device on which the packet has arrived. */
export const isOfInputDevice = addressType(FIB.destination | FIB.input, 'local');

/** Matches at most this many packets per second, which may arrive in one burst. */
export function limit(packets: number): Term {
  // rate, seconds, burst, unit: packets
  return [expression('limit', u64be(1, BigInt(packets)), u64be(2, 1n), u32be(3, packets), u32be(4, 0))];
}

export function inSet({ name, key }: SetKey): Term {
  return [...loadAll(key), expression('lookup', text(1, name), u32be(2, 1))];
}

/** Loads a hash of the fields, from 0 to `total - 1`. The seed is fixed, so all hosts get the same value. */
function hash(fields: readonly Field[], total: number): Buffer[] {
  // source, result, length, modulus, seed
  const data = [u32be(1, 2), u32be(2, 1), u32be(3, lengthOf(fields)), u32be(4, total), u32be(5, 1)];
  return [...loadAll(fields, 2), expression('hash', ...data)];
}

/** Matches if the hash of the fields, from 0 to `total - 1`, is less than `below`. */
export function hashed(fields: readonly Field[], below: number, total: number): Term {
  // source, result, to network order, length, size of a number
  const order = [u32be(1, 1), u32be(2, 1), u32be(3, 1), u32be(4, 4), u32be(5, 4)];
  const limit = compare(word(below).reverse(), OPERATOR.less);
  return [...hash(fields, total), expression('byteorder', ...order), limit];
}

function hasBit(key: number, bit: number): Term {
  return [connection(key), bitwise(word(bit)), compare(word(0), OPERATOR.notEqual)];
}

/** Matches if the packet's mark has this bit. */
export function hasMark(bit: number): Term {
  return [meta(META.mark), bitwise(word(bit)), compare(word(0), OPERATOR.notEqual)];
}

export const state = (name: keyof typeof STATE): Term => hasBit(CT.state, STATE[name]);
export const status = (name: keyof typeof STATUS): Term => hasBit(CT.status, STATUS[name]);
export const isReply: Term = [connection(CT.direction), compare(Buffer.of(1))];

/** Returns the 128 labels of a connection with only these set. */
export function labelBytes(...labels: readonly number[]): Buffer {
  const all = Buffer.alloc(16);
  for (const label of labels) all[label >> 3]! |= 1 << (label & 7);
  return all;
}

/** Matches if the connection has `labels` and no other label of `among`. */
export function hasLabelsAmong(among: readonly number[], labels: readonly number[]): Term {
  return [connection(CT.labels), bitwise(labelBytes(...among)), compare(labelBytes(...labels))];
}

/** Matches if the connection has at least one of these labels. */
export function hasAnyLabel(labels: readonly number[]): Term {
  return [connection(CT.labels), bitwise(labelBytes(...labels)), compare(labelBytes(), OPERATOR.notEqual)];
}

export const hasLabel = (label: number): Term => hasLabelsAmong([label], [label]);

// Statements

function verdict(code: number, ...chain: Buffer[]): Term {
  return [expression('immediate', u32be(1, 0), nested(2, nested(2, u32be(1, code), ...chain)))];
}

export const drop = verdict(0);
export const accept = verdict(1);
/** The verdict `return`: continues in the calling chain. */
export const back = verdict(-5);
export const jump = (chain: string): Term => verdict(-3, text(2, chain));
export const goTo = (chain: string): Term => verdict(-4, text(2, chain));
export const count: Term = [expression('counter')];

/** Sends the start of the packet to an NFLOG group. */
export function log(group: number, prefix: string): Term {
  return [expression('log', bytes(1, portBytes(group)), text(2, prefix), u32be(3, LOGGED_BYTES))];
}

export function setPriority(value: number): Term {
  return [immediate(word(value)), expression('meta', u32be(2, META.priority), u32be(3, 1))]; // key, source
}

/**
 * Stores the hash of the fields in the packet's priority, so that a map with the key PRIORITY can look it up. The
 * command nft has no type for a map with the hash itself as its key.
 */
export function hashToPriority(fields: readonly Field[], total: number): Term {
  return [...hash(fields, total), expression('meta', u32be(2, META.priority), u32be(3, 1))];
}

/** Drops the packet, and answers that the port is unreachable. */
export function reject(family: Family): Term {
  return [expression('reject', u32be(1, 0), bytes(2, Buffer.of(family === 4 ? 3 : 4)))]; // type: ICMP, code
}

export function addMark(bits: number): Term {
  return [
    meta(META.mark),
    bitwise(word(~bits), word(bits)),
    expression('meta', u32be(2, META.mark), u32be(3, 1)),
  ];
}

export function removeMark(bits: number): Term {
  return [meta(META.mark), bitwise(word(~bits)), expression('meta', u32be(2, META.mark), u32be(3, 1))];
}

/** Makes the host treat a frame as one to its own link-layer address. */
export const setHostFrame: Term = [
  immediate(Buffer.of(0)),
  expression('meta', u32be(2, META.frame), u32be(3, 1)),
];

/**
 * Encodes a match or target of iptables. Tables of iptables-nft need this, because it can only read rules in the form
 * that it writes itself.
 */
export function ofIptables(kind: 'match' | 'target', { name, revision, data }: Extension): Term {
  return [expression(kind, text(1, name), u32be(2, revision), bytes(3, data))];
}

export function addLabel(...labels: readonly number[]): Term {
  return [immediate(labelBytes(...labels)), expression('ct', u32be(2, CT.labels), u32be(4, 1))];
}

/** Adds the packet's key to a set for this time, or renews it. */
export function remember({ name, key }: SetKey, seconds: number): Term {
  // set, operation: update, key, milliseconds
  return [
    ...loadAll(key),
    expression('dynset', text(1, name), u32be(3, 1), u32be(4, 1), u64be(6, BigInt(seconds * 1000))),
  ];
}

/** Writes register 1 to a header. `checksum` is the type, offset and flags of the checksum that covers it. */
function store(header: number, offset: number, size: number, checksum: readonly number[]): Buffer {
  const place = [u32be(2, header), u32be(3, offset), u32be(4, size)];
  const sum = checksum.map((number, at) => u32be(6 + at, number));
  return expression('payload', u32be(5, 1), ...place, ...sum);
}

function overwrite(header: number, offset: number, value: Uint8Array, checksum: readonly number[]): Term {
  return [immediate(value), store(header, offset, value.length, checksum)];
}

/** Inverts these bits in the first byte of the destination. */
export function flipDestination(family: Family, bits: number): Term {
  const { size, load } = DESTINATION[family];
  const written =
    family === 4 ? store(HEADER.network, 16, size, [1, 10, 1]) : store(HEADER.network, 24, size, [0, 0, 1]);
  return [load(1), bitwise(Buffer.alloc(size, 0xff), Buffer.alloc(size).fill(bits, 0, 1)), written];
}

/** Clears the flag "don't fragment" of a whole IPv4 packet. */
export const allowFragments = overwrite(HEADER.network, 6, Buffer.alloc(2), [1, 10, 0]);

/**
 * Sets the source of a TCP or UDP packet to the loopback address, and both ports to 0. It is for a packet that must be
 * accepted only so that netfilter stores its connection. No socket takes the packet, and the reset or ICMP error with
 * which the host answers then does not reach the client. `number` is the IP protocol.
 */
export function orphan(family: Family, number: number): Term {
  const inTransport = [1, number === TCP ? 16 : 6, 0];
  const zeros = [0, 2].flatMap((offset) => overwrite(HEADER.transport, offset, portBytes(0), inTransport));
  const source = rawAddress(LOOPBACK[family]);
  return [
    ...zeros,
    ...(family === 4
      ? overwrite(HEADER.network, 12, source, [1, 10, 1])
      : overwrite(HEADER.network, 8, source, [0, 0, 1])),
  ];
}

/** Sends a copy of the packet to the loopback device (`dup`). The original continues. */
export function copyToLoopback(family: Family): Term {
  const nextHop = immediate(rawAddress(LOOPBACK[family]));
  return [nextHop, immediate(word(LOOPBACK_INDEX), 2), expression('dup', u32be(1, 1), u32be(2, 2))];
}

/** Sends a copy of an IPv6 packet as the host's own, unless its source MAC address begins with the index of a device. */
export const copyToOutput: Term = [
  payload(HEADER.link, 6, 4).load(1),
  compare(word(0)),
  DESTINATION[6].load(1),
  expression('dup', u32be(1, 1)),
];

/**
 * Sends such a copy through the device in the source MAC address, which a link-local destination needs.
 *
 * nft 1.1 refuses a whole saved rule set if a rule takes a device from the packet. So the register first gets the input
 * device, which is what nft lists, and a load that begins one word earlier then overwrites it. The listed form loads, and
 * sends nothing out until the agent has replaced it.
 */
export const copyToLink: Term = [
  DESTINATION[6].load(1),
  meta(META.inputIndex, FIRST_WORD + 5),
  payload(HEADER.link, 2, 8).load(FIRST_WORD + 4),
  expression('dup', u32be(1, 1), u32be(2, FIRST_WORD + 5)),
];

/** Lets netfilter track the copy from `copyToOutput`, which it would otherwise ignore. */
export const track: Term = [immediate(Buffer.alloc(2)), expression('ct', u32be(2, CT.zone), u32be(4, 1))];

export function setHopLimit(hops: number): Term {
  return overwrite(HEADER.network, 7, Buffer.of(hops), [0, 0, 0]);
}

/** Encodes a NAT statement that takes the new address from register 1. */
function nat(type: number, family: Family, ...portRegisters: number[]): Buffer {
  const limits = portRegisters.map((register, at) => u32be(5 + at, register));
  return expression('nat', u32be(1, type), u32be(2, NFPROTO[family]), u32be(3, 1), ...limits);
}

export function dnat({ address, port }: { address: string; port: number }): Term {
  const load = [immediate(rawAddress(address)), immediate(portBytes(port), 2)];
  return [...load, nat(NAT.destination, ipFamily(address), 2)];
}

/** Translates the destination to itself, so that later chains cannot translate it. */
export function keepDestination(family: Family): Term {
  return [DESTINATION[family].load(1), nat(NAT.destination, family)];
}

/** Translates the destination to the address and port that the map has for the packet. */
export function dnatByMap(family: Family, map: SetKey): Term {
  return [...lookUp(map, 1), nat(NAT.destination, family, FIRST_WORD + DESTINATION[family].size / 4)];
}

/** New source ports: a range, or a map with one port. */
export type SourcePorts = PortRange | SetKey;

function loadPorts(from: SourcePorts | undefined): { load: Buffer[]; registers: number[] } {
  if (from === undefined) return { load: [], registers: [] };
  if ('key' in from) return { load: lookUp(from, 2), registers: [2] };
  return {
    load: [immediate(portBytes(from.first), 2), immediate(portBytes(from.last), 3)],
    registers: [2, 3],
  };
}

export function masquerade(from?: SourcePorts): Term {
  const { load, registers } = loadPorts(from);
  const limits = registers.map((register, at) => u32be(2 + at, register));
  return [...load, expression('masq', u32be(1, from === undefined ? 0 : HAS_PORTS), ...limits)];
}

/** Translates the source. Without `address`, the source keeps its own, and later chains cannot translate it. */
export function snat(family: Family, address?: string, from?: SourcePorts): Term {
  const { load, registers } = loadPorts(from);
  const source = address === undefined ? SOURCE[family].load(1) : immediate(rawAddress(address));
  return [source, ...load, nat(NAT.source, family, ...registers)];
}
