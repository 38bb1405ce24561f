/**
 * Decodes messages of Kafka's binary protocol for weir's Kafka proxy, which enforces rules on topics. The proxy decodes
 * requests to find their topics, and responses to rewrite them. The bytes come from containers, so every length is
 * checked.
 *
 * A `Layout` (layout.ts) lists the fields of a message. "Flexible" versions of the protocol write lengths as varints,
 * and end each structure with optional tagged fields.
 */
import type { Field, Layout, Scalar } from './layout.ts';

/** A decoded value. Strings are read as Latin-1, so that any bytes can be written back. Buffers share the frame's memory. */
export type Value = number | string | Buffer | Structure[] | null;

/** Values by the names of fields. `tags` has the tagged fields as they were sent. */
export interface Structure {
  [name: string]: Value | undefined;
}

/** The bytes are not a valid message, or exceed a limit. */
export class Malformed extends Error {}

export const FIXED_SIZE = { bool: 1, i8: 1, i16: 2, i32: 4, i64: 8, uuid: 16 } as const;

export class Decoder {
  readonly #bytes: Buffer;
  #at: number;
  #itemsLeft: number;
  #isFlexible = false;

  /** `maxItems` limits the items of all lists together: as objects, they need far more memory than on the wire. */
  constructor(bytes: Buffer, at: number, maxItems: number) {
    this.#bytes = bytes;
    this.#at = at;
    this.#itemsLeft = maxItems;
  }

  get offset(): number {
    return this.#at;
  }

  /** Reads the fields of a layout, which may end before the message does. Throws Malformed. */
  read({ fields, isFlexible }: Layout): Structure {
    this.#isFlexible = isFlexible;
    return this.#structure(fields, false);
  }

  skipTags(): void {
    for (let count = this.#countItems(this.#varint()); count > 0; count--) {
      this.#varint();
      this.#advance(this.#varint());
    }
  }

  #structure(fields: Field[], hasTags: boolean): Structure {
    const structure: Structure = {};
    for (const field of fields) structure[field.name] = this.#value(field);
    if (!hasTags) return structure;
    const start = this.#at;
    this.skipTags();
    if (this.#at > start + 1) structure['tags'] = this.#bytes.subarray(start, this.#at);
    return structure;
  }

  #value({ type, fields }: Field): Value {
    if (type !== 'structures' && type !== 'values') return this.#scalar(type);
    const count = this.#length(4);
    if (count < 0) return null;
    const items: Structure[] = [];
    this.#countItems(count);
    while (items.length < count)
      items.push(this.#structure(fields, this.#isFlexible && type === 'structures'));
    return items;
  }

  #scalar(type: Scalar): Value {
    if (type === 'string') {
      const length = this.#length(2);
      if (length > 0x7fff) throw new Malformed('a string is too long');
      return length < 0 ? null : this.#bytes.toString('latin1', this.#advance(length), this.#at);
    }
    if (type === 'bytes' || type === 'i32s') {
      const length = this.#length(4);
      return length < 0 ? null : this.#slice(type === 'bytes' ? length : 4 * length);
    }
    const size = FIXED_SIZE[type];
    // 64-bit numbers and UUIDs stay bytes, because the proxy only copies or compares them.
    return size > 4 ? this.#slice(size) : this.#bytes.readIntBE(this.#advance(size), size);
  }

  /** Reads the length of a string or list. It is negative for null. */
  #length(size: number): number {
    return this.#isFlexible ? this.#varint() - 1 : this.#bytes.readIntBE(this.#advance(size), size);
  }

  /**
   * Reads an unsigned varint. It refuses one that does not fit into 31 bits, because a broker would read a different
   * number.
   */
  #varint(): number {
    let value = 0;
    for (let factor = 1; factor <= 2 ** 28; factor *= 128) {
      const byte = this.#bytes[this.#advance(1)]!;
      value += (byte & 0x7f) * factor;
      if (byte < 0x80 && value < 2 ** 31) return value;
    }
    throw new Malformed('a length is too large');
  }

  #slice(size: number): Buffer {
    return this.#bytes.subarray(this.#advance(size), this.#at);
  }

  /** Skips `size` bytes, and returns the offset at which they start. */
  #advance(size: number): number {
    if (size > this.#bytes.length - this.#at) throw new Malformed('it ends too early');
    this.#at += size;
    return this.#at - size;
  }

  /** Counts list items against `maxItems`, and returns their number. Throws Malformed beyond that limit. */
  #countItems(items: number): number {
    this.#itemsLeft -= items;
    if (this.#itemsLeft < 0) throw new Malformed('its lists have too many entries');
    return items;
  }
}
