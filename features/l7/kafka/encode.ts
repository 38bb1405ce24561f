/**
 * Encodes messages of Kafka's binary protocol for weir's Kafka proxy, which enforces rules on topics. The proxy encodes
 * its own responses to denied requests, and the messages that it rewrites.
 *
 * A `Layout` (layout.ts) lists the fields of a message. "Flexible" versions of the protocol write lengths as varints,
 * and end each structure with tagged fields.
 */
import { FIXED_SIZE } from './decode.ts';
import type { Structure, Value } from './decode.ts';
import type { Field, Layout } from './layout.ts';

/** Writes one frame. */
export class Encoder {
  readonly #error: number;
  #bytes = Buffer.alloc(256);
  /** The offset of the next byte. The first four are left for the size of the frame. */
  #at = 4;
  #isFlexible = false;

  /**
   * `error` is written to each field named `error` that has no value. Other missing values are written as empty, as 0
   * for flags and delays, and as -1 for other numbers.
   */
  constructor(error = 0) {
    this.#error = error;
  }

  /** Appends the fields of a layout, and in flexible versions the tagged fields. */
  write({ fields, isFlexible }: Layout, structure: Structure): this {
    this.#isFlexible = isFlexible;
    this.#structure(fields, structure, isFlexible);
    return this;
  }

  /** Returns the frame: its size, followed by what has been written. */
  frame(): Buffer {
    this.#bytes.writeInt32BE(this.#at - 4);
    return this.#bytes.subarray(0, this.#at);
  }

  #structure(fields: Field[], structure: Structure, hasTags: boolean): void {
    for (const field of fields) this.#value(field, structure[field.name]);
    const tags = structure['tags'] as Buffer | undefined;
    if (tags !== undefined) this.#append(tags);
    else if (hasTags) this.#varint(0);
  }

  #value(field: Field, value: Value | undefined): void {
    const { type } = field;
    if (type in FIXED_SIZE) this.#fixed(field, value);
    else if (value === null || (value === undefined && field.isNullable)) this.#length(-1, field);
    else if (type === 'structures' || type === 'values') this.#list(field, (value ?? []) as Structure[]);
    else {
      const bytes = Buffer.isBuffer(value) ? value : Buffer.from((value ?? '') as string, 'latin1');
      this.#length(type === 'i32s' ? bytes.length / 4 : bytes.length, field);
      this.#append(bytes);
    }
  }

  #list(field: Field, items: Structure[]): void {
    this.#length(items.length, field);
    const hasTags = this.#isFlexible && field.type === 'structures';
    for (const item of items) this.#structure(field.fields, item, hasTags);
  }

  #fixed({ name, type }: Field, value: Value | undefined): void {
    const size = FIXED_SIZE[type as keyof typeof FIXED_SIZE];
    // In the layouts of messages.ts, the name `zero` marks a number whose default is 0 instead of -1.
    const isZero = type === 'bool' || type === 'uuid' || name === 'throttle' || name === 'zero';
    if (Buffer.isBuffer(value)) this.#append(value);
    else if (typeof value === 'number') this.#integer(value, size);
    else if (name === 'error') this.#integer(this.#error, size);
    else this.#append(Buffer.alloc(size, isZero ? 0 : 0xff));
  }

  #length(length: number, { type }: Field): void {
    if (this.#isFlexible) this.#varint(length + 1);
    else this.#integer(length, type === 'string' ? 2 : 4);
  }

  #varint(value: number): void {
    this.#reserve(5);
    for (; value >= 0x80; value >>>= 7) this.#bytes[this.#at++] = (value & 0x7f) | 0x80;
    this.#bytes[this.#at++] = value;
  }

  #integer(value: number, size: number): void {
    this.#reserve(size);
    this.#at = this.#bytes.writeIntBE(value, this.#at, size);
  }

  #append(bytes: Buffer): void {
    this.#reserve(bytes.length);
    this.#at += bytes.copy(this.#bytes, this.#at);
  }

  #reserve(size: number): void {
    if (this.#at + size > this.#bytes.length) this.#bytes = Buffer.concat([this.#bytes], 2 * this.#at + size);
  }
}
