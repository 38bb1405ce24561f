/**
 * Encodes and decodes netlink attributes, the fields of the messages with which weir configures devices, routes and the
 * firewall in the kernel. An attribute is {u16 length, u16 type, value, padding to 4 bytes}, and each encoder takes the
 * type and the value. Numbers are in host byte order unless the function's name ends in `be`, addresses in network byte
 * order. Messages are in message.ts.
 */
import { addressBytes, addressFromBytes, BugError } from '../../core/index.ts';

const HEADER = 4;
const NESTED = 0x8000;
/** The two top bits of a type are flags. */
const TYPE = 0x3fff;
const NOTHING = Buffer.alloc(0);

export type Attributes = Map<number, Buffer>;

function padded(length: number): number {
  return (length + 3) & ~3;
}

export function bytes(type: number, value: Uint8Array): Buffer {
  const attribute = Buffer.alloc(padded(HEADER + value.length));
  attribute.writeUInt16LE(HEADER + value.length, 0);
  attribute.writeUInt16LE(type, 2);
  attribute.set(value, HEADER);
  return attribute;
}

export function u8(type: number, value: number): Buffer {
  return bytes(type, Buffer.of(value));
}

/** Encodes a number in network byte order. */
export function u16be(type: number, value: number): Buffer {
  const payload = Buffer.alloc(2);
  payload.writeUInt16BE(value);
  return bytes(type, payload);
}

export function u32(type: number, value: number): Buffer {
  const word = Buffer.alloc(4);
  word.writeUInt32LE(value);
  return bytes(type, word);
}

/** Encodes a number in network byte order. */
export function u32be(type: number, value: number): Buffer {
  const word = Buffer.alloc(4);
  word.writeUInt32BE(value >>> 0);
  return bytes(type, word);
}

/** Encodes a number in network byte order. */
export function u64be(type: number, value: bigint): Buffer {
  const word = Buffer.alloc(8);
  word.writeBigUInt64BE(value);
  return bytes(type, word);
}

/** Encodes a NUL-terminated string. */
export function text(type: number, value: string): Buffer {
  return bytes(type, Buffer.from(`${value}\0`));
}

export function nested(type: number, ...inner: Buffer[]): Buffer {
  return bytes(type | NESTED, Buffer.concat(inner));
}

/** Encodes an address as 4 or 16 bytes. */
export function address(type: number, value: string): Buffer {
  return bytes(type, rawAddress(value));
}

/** Encodes a value, or returns nothing if it is undefined. */
export function ifDefined<T>(value: T | undefined, encode: (value: T) => Buffer): Buffer {
  return value === undefined ? NOTHING : encode(value);
}

/** Removes undefined fields. */
export function withoutUndefined<T extends object>(fields: T): { [K in keyof T]?: Exclude<T[K], undefined> } {
  const defined: Partial<T> = {};
  for (const key in fields) if (fields[key] !== undefined) defined[key] = fields[key];
  return defined as { [K in keyof T]?: Exclude<T[K], undefined> };
}

/**
 * Returns the attributes by type. Of repeated attributes the first one counts. Stops at an invalid length, as the
 * kernel does. With `wanted`, it leaves out all other types.
 */
export function decodeAttributes(payload: Buffer, wanted?: ReadonlySet<number>): Attributes {
  const found: Attributes = new Map();
  forEachAttribute(payload, (type, from, to) => {
    if (wanted?.has(type) !== false && !found.has(type)) found.set(type, payload.subarray(from, to));
    return found.size !== wanted?.size;
  });
  return found;
}

/** Returns type and value of all attributes, in their order. */
export function decodeList(payload: Buffer): [number, Buffer][] {
  const found: [number, Buffer][] = [];
  forEachAttribute(payload, (type, from, to) => found.push([type, payload.subarray(from, to)]) > 0);
  return found;
}

/** Visits the attributes as long as `visit` returns true. */
function forEachAttribute(payload: Buffer, visit: (type: number, from: number, to: number) => boolean): void {
  for (let at = 0; at + HEADER <= payload.length;) {
    const length = payload.readUInt16LE(at);
    if (length < HEADER || at + length > payload.length) break;
    if (!visit(payload.readUInt16LE(at + 2) & TYPE, at + HEADER, at + length)) break;
    at += padded(length);
  }
}

export function readU32(found: Attributes, type: number): number | undefined {
  const value = found.get(type);
  return value !== undefined && value.length >= 4 ? value.readUInt32LE() : undefined;
}

export function readText(found: Attributes, type: number): string | undefined {
  return found.get(type)?.toString('utf8').replace(/\0.*$/s, '');
}

export function readAddress(found: Attributes, type: number): string | undefined {
  const value = found.get(type);
  return value !== undefined && (value.length === 4 || value.length === 16) ? addressText(value) : undefined;
}

export function readNested(found: Attributes, type: number): Attributes {
  return decodeAttributes(found.get(type) ?? NOTHING);
}

export function rawAddress(value: string): Buffer {
  const mapped = addressBytes(value);
  return value.includes(':') ? mapped : mapped.subarray(12);
}

/** Returns an address of 4 or 16 bytes as text. */
export function addressText(value: Uint8Array): string {
  return value.length === 4 ? value.join('.') : addressFromBytes(value);
}

/** Returns the six bytes of a MAC address such as "02:42:0a:00:00:01". */
export function macBytes(mac: string): Buffer {
  if (!/^([0-9a-f]{2}:){5}[0-9a-f]{2}$/i.test(mac)) throw new BugError(`"${mac}" is not a MAC address`);
  return Buffer.from(mac.replaceAll(':', ''), 'hex');
}

export function macText(value: ArrayLike<number>): string {
  let mac = '';
  for (let at = 0; at < value.length; at++)
    mac += (at === 0 ? '' : ':') + value[at]!.toString(16).padStart(2, '0');
  return mac;
}
