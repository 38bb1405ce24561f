/**
 * Copies the entries of a BPF map into a new map whose C structs or size differ. An upgrade or a change of a map's size
 * needs new maps, and without their old entries open connections would break (map-migration.ts).
 *
 * A "layout" lists the fields of a map's key and value. It comes from the type information (BTF) that the kernel keeps
 * with each map, so no code is needed for a particular old version. A field with the same name and type in both layouts
 * is copied, wherever it is, and all other fields are zero. So a field whose meaning changes needs a new name in C.
 */
import {
  type BpfMap,
  KernelError,
  MAP_TYPE,
  type MapBatch,
  MapFullError,
  type MapLayout,
  mapLayout,
} from '../../base/kernel/index.ts';

type Fields = MapLayout['key'];

/** The offsets of one field in the old and in the new layout, and its size, in bytes. */
interface Part {
  from: number;
  to: number;
  size: number;
}

/** Map types that differ only in what happens when the map is full. */
const HASHES: readonly number[] = [MAP_TYPE.hash, MAP_TYPE.lruHash];
const PADDING = /(^|\.)unused/;
/** The field with the expiry time of a flow. */
const EXPIRY = { path: 'expires', type: '__u32' } as const;

/**
 * Whether the bytes of a new field were padding in the old layout. Padding is always zero, so zero must be a correct
 * value for the new field.
 */
function wasPadding(fields: Fields, offset: number, size: number): boolean {
  const paddings = fields.filter(({ path }) => PADDING.test(path));
  return paddings.some(
    (padding) => padding.offset <= offset && offset + size <= padding.offset + padding.size,
  );
}

function fieldId({ type, path }: Fields[number]): string {
  return `${type} ${path}`;
}

/** How to convert a key or a value: the byte ranges to copy. */
interface Plan {
  parts: Part[];
  /** Whether every field of the new layout is in the old one, or was padding there. */
  isWhole: boolean;
}

function planConversion(from: Fields, to: Fields): Plan {
  const known = new Map(from.map((field) => [fieldId(field), field]));
  const parts: Part[] = [];
  let isWhole = true;
  for (const field of to) {
    const { path, offset, size } = field;
    const source = known.get(fieldId(field));
    if (source !== undefined) parts.push({ from: source.offset, to: offset, size });
    else if (!PADDING.test(path) && !wasPadding(from, offset, size)) isWhole = false;
  }
  return { parts, isWhole };
}

/** Returns the offset of the expiry time, if the layout has one. */
function expiryOffset(fields: Fields): number | undefined {
  return fields.find(({ path, type }) => path === EXPIRY.path && type === EXPIRY.type)?.offset;
}

/** Copies the fields of one entry. They are short, so a loop is several times faster than `Buffer.copy`. */
function apply({ parts }: Plan, from: Buffer, start: number, to: Buffer): void {
  for (const part of parts)
    for (let at = 0; at < part.size; at++) to[part.to + at] = from[start + part.from + at]!;
}

/** Returns a zeroed buffer from Node's pool, which `Buffer.alloc` does not use. */
function zeros(size: number): Buffer {
  return Buffer.allocUnsafe(size).fill(0);
}

/** Converts the entries of one map to the layout of another. */
export class Conversion {
  readonly #key: Plan;
  readonly #value: Plan;
  /** Offset of the expiry time; undefined unless both layouts have one. */
  readonly #expiry: number | undefined;
  readonly #from: BpfMap;
  readonly #to: BpfMap;
  readonly #seen = new SeenEntries();

  private constructor(from: BpfMap, to: BpfMap, layouts: [MapLayout, MapLayout], cleared: string[]) {
    const [oldLayout, newLayout] = layouts;
    this.#from = from;
    this.#to = to;
    this.#key = planConversion(oldLayout.key, newLayout.key);
    const copied = newLayout.value.filter(({ path }) => !cleared.includes(path));
    this.#value = planConversion(oldLayout.value, copied);
    this.#expiry = expiryOffset(oldLayout.value) === undefined ? undefined : expiryOffset(newLayout.value);
  }

  /**
   * Returns undefined if the entries cannot be converted: the key has a field that the old layout lacks, or one of
   * the maps has no BTF. The fields `cleared` of each value are zero.
   */
  static between(from: BpfMap, to: BpfMap, cleared: string[] = []): Conversion | undefined {
    const [oldLayout, newLayout] = [mapLayout(from.fd), mapLayout(to.fd)];
    const isAlike = from.type === to.type || (HASHES.includes(from.type) && HASHES.includes(to.type));
    if (oldLayout === undefined || newLayout === undefined || !isAlike) return undefined;
    const conversion = new Conversion(from, to, [oldLayout, newLayout], cleared);
    return conversion.#key.isWhole ? conversion : undefined;
  }

  /**
   * Copies the entries that are new or have changed since the last call, and returns their number. Throws MapFullError if
   * they do not fit.
   *
   * `onlyNew` is for maps that programs already write to. Existing entries are kept, unless the entry of the old map
   * expires later: then the flow still uses the old map. Entries that do not fit are left out.
   */
  run({ onlyNew }: { onlyNew: boolean }): number {
    let total = 0;
    for (const batch of this.#from.batches()) {
      const entries = this.#seen.add(batch, this.#from).map((index) => this.#convert(batch, index));
      const [keys, values] = [entries.map(({ key }) => key), entries.map(({ value }) => value)];
      if (onlyNew) for (const { key, value } of entries) this.#add(key, value);
      else this.#to.updateBatch(Buffer.concat(keys), Buffer.concat(values), entries.length);
      total += entries.length;
    }
    return total;
  }

  #convert({ keys, values }: MapBatch, index: number): { key: Buffer; value: Buffer } {
    const { keySize, valueSpan } = this.#from;
    const former = values.subarray(index * valueSpan, (index + 1) * valueSpan);
    const [key, value] = [zeros(this.#to.keySize), zeros(this.#to.valueSpan)];
    apply(this.#key, keys, index * keySize, key);
    // the values of a per-CPU map follow one another
    const [from, to] = [valueStride(this.#from), valueStride(this.#to)];
    for (let copy = 0; copy * to < value.length; copy++)
      apply(this.#value, former, copy * from, copy === 0 ? value : value.subarray(copy * to));
    return { key, value };
  }

  /** Writes an entry, unless the new map has one that does not expire earlier, or is full. */
  #add(key: Buffer, value: Buffer): void {
    const present = this.#to.lookup(key);
    if (present !== undefined && !this.#expiresLater(value, present)) return;
    try {
      this.#to.update(key, value, present === undefined ? 'noexist' : 'any');
    } catch (error) {
      const isTaken = error instanceof KernelError && error.errno === 'EEXIST';
      if (!isTaken && !(error instanceof MapFullError)) throw error;
    }
  }

  #expiresLater(value: Buffer, present: Buffer): boolean {
    return (
      this.#expiry !== undefined && value.readUInt32LE(this.#expiry) > present.readUInt32LE(this.#expiry)
    );
  }
}

/** Returns the distance in bytes between the values of two CPUs. */
function valueStride({ valueSize, valueSpan }: BpfMap): number {
  return valueSpan === valueSize ? valueSize : Math.ceil(valueSize / 8) * 8;
}

/** Finds the entries of a map that have changed between two reads. It keeps a hash of each, and no copy. */
export class SeenEntries {
  readonly #hashes = new Set<number>();
  /** Two independent hashes of the current entry, which together have 52 bits. */
  readonly #state = new Int32Array(2);

  /** Adds the entries of a batch. Returns the indexes of those that were not seen with this value before. */
  add({ keys, values, count }: MapBatch, { keySize, valueSpan }: BpfMap): number[] {
    const changed: number[] = [];
    for (let index = 0; index < count; index++) {
      this.#state.fill(1);
      this.#mix(keys, index * keySize, keySize);
      this.#mix(values, index * valueSpan, valueSpan);
      const before = this.#hashes.size;
      this.#hashes.add((this.#state[0]! >>> 0) * 2 ** 20 + (this.#state[1]! >>> 12));
      if (this.#hashes.size > before) changed.push(index);
    }
    return changed;
  }

  #mix(bytes: Buffer, start: number, length: number): void {
    let [one, other] = [this.#state[0]!, this.#state[1]!];
    for (let at = start; at < start + length; at++) {
      one = Math.imul(one ^ bytes[at]!, 0x0100_0193);
      other = Math.imul(other ^ (other >>> 15) ^ bytes[at]!, 0x85eb_ca6b);
    }
    this.#state[0] = one;
    this.#state[1] = other;
  }
}
