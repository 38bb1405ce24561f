/**
 * Copies entries between maps of different layouts. A field with the same name and type in both layouts is copied,
 * all others are zero. So a field whose meaning changes needs a new name in C.
 */
import type { BpfMap, MapLayout } from '../../kernel/index.ts';
import { KernelError, mapLayout } from '../../kernel/index.ts';

type Fields = MapLayout['key'];

interface Part {
  from: number;
  to: number;
  size: number;
}

const BATCH = 4096;
const PADDING = /(^|\.)unused/;
/** Former names of fields, with their present ones. */
const RENAMED: Record<string, string> = {
  spaces: 'groups',
  high_asks: 'initiator_high',
  answers: 'is_reply',
  on_link: 'path',
};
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

/** Identifies a field by its type and its present name. */
function idOf({ type, path }: Fields[number]): string {
  return `${type} ${path.replace(/\w+$/, (name) => RENAMED[name] ?? name)}`;
}

interface Plan {
  parts: Part[];
  /** Whether every field has a source. */
  isWhole: boolean;
}

function planOf(from: Fields, to: Fields): Plan {
  const known = new Map(from.map((field) => [idOf(field), field]));
  const parts: Part[] = [];
  let isWhole = true;
  for (const field of to) {
    const { path, offset, size } = field;
    const source = known.get(idOf(field));
    if (source !== undefined) parts.push({ from: source.offset, to: offset, size });
    else if (!PADDING.test(path) && !wasPadding(from, offset, size)) isWhole = false;
  }
  return { parts, isWhole };
}

/** Returns the offset of the expiry time, if the layout has one. */
function expiryOffset(fields: Fields): number | undefined {
  return fields.find(({ path, type }) => path === EXPIRY.path && type === EXPIRY.type)?.offset;
}

function apply({ parts }: Plan, from: Buffer, to: Buffer): void {
  for (const part of parts) from.copy(to, part.to, part.from, part.from + part.size);
}

/** Converts the entries of one map to the layout of another. */
export class Conversion {
  readonly #key: Plan;
  readonly #value: Plan;
  /** Offset of the expiry time; undefined unless both layouts have one. */
  readonly #expiry: number | undefined;
  readonly #from: BpfMap;
  readonly #to: BpfMap;

  private constructor(from: BpfMap, to: BpfMap, layouts: [MapLayout, MapLayout]) {
    const [one, other] = layouts;
    this.#from = from;
    this.#to = to;
    this.#key = planOf(one.key, other.key);
    this.#value = planOf(one.value, other.value);
    this.#expiry = expiryOffset(one.value) === undefined ? undefined : expiryOffset(other.value);
  }

  /**
   * Returns undefined if the entries cannot be converted: the key has a field that the old layout lacks, or one of
   * the maps has no BTF.
   */
  static between(from: BpfMap, to: BpfMap): Conversion | undefined {
    const [one, other] = [mapLayout(from.fd), mapLayout(to.fd)];
    if (one === undefined || other === undefined || from.type !== to.type) return undefined;
    const conversion = new Conversion(from, to, [one, other]);
    return conversion.#key.isWhole ? conversion : undefined;
  }

  /**
   * Copies all entries and returns their number. With `onlyNew`, existing entries are kept, unless the entry of the
   * old map expires later: then the flow still uses the old map.
   */
  run(options: { onlyNew: boolean }): number {
    let keys: Buffer[] = [];
    let values: Buffer[] = [];
    let count = 0;
    const flush = (): void => {
      this.#write(keys, values, options.onlyNew);
      count += keys.length;
      [keys, values] = [[], []];
    };
    for (const entry of this.#from.entries()) {
      const key = Buffer.alloc(this.#to.keySize);
      apply(this.#key, entry.key, key);
      keys.push(key);
      values.push(this.#valueOf(entry.value));
      if (keys.length === BATCH) flush();
    }
    flush();
    return count;
  }

  /** The values of a per-CPU map follow one another. */
  #valueOf(bytes: Buffer): Buffer {
    const value = Buffer.alloc(this.#to.valueSpan);
    const [from, to] = [strideOf(this.#from), strideOf(this.#to)];
    for (let copy = 0; (copy + 1) * to <= Math.max(to, value.length); copy++)
      apply(this.#value, bytes.subarray(copy * from), value.subarray(copy * to));
    return value;
  }

  #write(keys: Buffer[], values: Buffer[], onlyNew: boolean): void {
    if (!onlyNew) this.#to.updateBatch(Buffer.concat(keys), Buffer.concat(values), keys.length);
    else keys.forEach((key, index) => this.#add(key, values[index] ?? Buffer.alloc(0)));
  }

  /** The new programs may already write to the map. Their entries are newer. */
  #add(key: Buffer, value: Buffer): void {
    const present = this.#to.lookup(key);
    if (present !== undefined) {
      if (this.#expiresLater(value, present)) this.#to.update(key, value);
      return;
    }
    try {
      this.#to.update(key, value, 'noexist');
    } catch (error) {
      if (!(error instanceof KernelError && error.errno === 'EEXIST')) throw error;
    }
  }

  #expiresLater(value: Buffer, present: Buffer): boolean {
    return (
      this.#expiry !== undefined && value.readUInt32LE(this.#expiry) > present.readUInt32LE(this.#expiry)
    );
  }
}

/** Returns the distance in bytes between the values of two CPUs. */
function strideOf({ valueSize, valueSpan }: BpfMap): number {
  return valueSpan === valueSize ? valueSize : Math.ceil(valueSize / 8) * 8;
}
