/** Sets and maps of nf_tables, and their elements. */
import {
  addressText,
  bytes,
  decodeAttributes,
  decodeList,
  nested,
  rawAddress,
  readNested,
  readText,
  text,
  u32be,
} from '../netlink/attribute.ts';
import { FLAG } from '../netlink/message.ts';
import { lengthOf } from './expressions.ts';
import type { Field, SetKey } from './expressions.ts';
import type { Step, TableName } from './nftables-write.ts';
import { listIn } from './nftables.ts';

/** Key → data, which is empty in a set. Each is the values of its fields, separated by spaces. */
export type Elements = ReadonlyMap<string, string>;

export interface NftSet extends SetKey {
  /** Makes it a map. */
  data?: readonly Field[];
  /** Without them, rules add the elements, each with a timeout. */
  elements?: Elements;
  /** If `elements` changes in place: the data that each changed key had at the last write. */
  former?: ReadonlyMap<string, string | undefined>;
  /** Each element begins an interval, or has the data INTERVAL_END and is the first value after one. */
  hasIntervals?: true;
  /**
   * In place of `elements`, for a large set of intervals that never changes, so it is neither compared nor read back.
   * Yields the bounds in ascending order: the first value of each interval, and the first one after it.
   */
  bounds?: () => Iterable<{ key: Uint8Array; isEnd: boolean }>;
}

export const INTERVAL_END = 'end';

const SET = {
  name: 2,
  flags: 3,
  keyType: 4,
  keyLength: 5,
  dataType: 6,
  dataLength: 7,
  limits: 9,
  id: 10,
} as const;
const HAS_INTERVALS = 4;
const IS_MAP = 8;
const IS_DYNAMIC = 0x30; // NFT_SET_TIMEOUT, NFT_SET_EVAL
const IS_END = 1;
/** Number of elements that rules can add to a set. */
export const DYNAMIC_SIZE = 65_535;
const ELEMENTS = 3;
const ELEMENT = { key: 1, data: 2, flags: 3 } as const;
/** An attribute has at most 64 KB. */
const ELEMENTS_PER_MESSAGE = 500;

/** A single field is not padded. */
function totalSize(fields: readonly Field[]): number {
  return fields.length === 1 ? fields[0]!.size : lengthOf(fields);
}

function concatenatedType(fields: readonly Field[]): number {
  return fields.reduce((all, { type }) => (all << 6) | type, 0);
}

function encode(fields: readonly Field[], values: string): Buffer {
  const all = Buffer.alloc(totalSize(fields));
  for (const [index, value] of values.split(' ').entries()) {
    const [at, size] = [lengthOf(fields.slice(0, index)), fields[index]?.size ?? 0];
    if (fields[index]?.isHostOrder) all.writeUInt32LE(Number(value), at);
    else if (size > 2) all.set(rawAddress(value), at);
    else all.writeUIntBE(Number(value), at, size);
  }
  return all;
}

function decode(fields: readonly Field[], all: Buffer | undefined): string {
  if (all?.length !== totalSize(fields)) return '';
  const values = fields.map(({ size, isHostOrder }, index) => {
    const at = lengthOf(fields.slice(0, index));
    if (isHostOrder) return all.readUInt32LE(at);
    return size > 2 ? addressText(all.subarray(at, at + size)) : all.readUIntBE(at, size);
  });
  return values.join(' ');
}

/** `id` is unique in the transaction. */
export function createSet({ name, key, data, elements, hasIntervals, bounds }: NftSet, id: number): Step {
  const isDynamic = elements === undefined && bounds === undefined;
  return [
    'newSet',
    FLAG.create,
    text(SET.name, name),
    u32be(SET.flags, (data ? IS_MAP : 0) | (isDynamic ? IS_DYNAMIC : 0) | (hasIntervals ? HAS_INTERVALS : 0)),
    u32be(SET.keyType, concatenatedType(key)),
    u32be(SET.keyLength, totalSize(key)),
    u32be(SET.id, id),
    ...(data ? [u32be(SET.dataType, concatenatedType(data)), u32be(SET.dataLength, totalSize(data))] : []),
    ...(isDynamic ? [nested(SET.limits, u32be(1, DYNAMIC_SIZE))] : []),
  ];
}

/** Returns the steps that give a new set its `bounds`. */
export function addBounds(set: NftSet): Step[] {
  const key = nested(ELEMENT.key, bytes(1, Buffer.alloc(totalSize(set.key))));
  const [start, end] = [nested(1, key), nested(1, key, u32be(ELEMENT.flags, IS_END))];
  const [steps, elements]: [Step[], Buffer[]] = [[], []];
  for (const bound of set.bounds?.() ?? []) {
    const element = Buffer.from(bound.isEnd ? end : start);
    element.set(bound.key, start.length - bound.key.length);
    if (elements.push(element) === ELEMENTS_PER_MESSAGE)
      steps.push(...inMessages('newElements', set, elements));
  }
  return [...steps, ...inMessages('newElements', set, elements)];
}

export function deleteSet(name: string): Step {
  return ['deleteSet', 0, text(SET.name, name)];
}

export function setNames(table: TableName): string[] {
  return listIn(table, 'sets').flatMap((found) => readText(found, SET.name) ?? []);
}

export function readElements(table: TableName, { name, key, data = [] }: NftSet): Elements {
  const entries = listIn(table, 'elements', text(SET.name, name))
    .flatMap((found) => decodeList(found.get(ELEMENTS) ?? Buffer.alloc(0)))
    .map(([, value]): [string, string] => {
      const element = decodeAttributes(value);
      const part = (type: number): Buffer | undefined => readNested(element, type).get(1);
      const isEnd = ((element.get(ELEMENT.flags)?.readUInt32BE() ?? 0) & IS_END) !== 0;
      return [decode(key, part(ELEMENT.key)), isEnd ? INTERVAL_END : decode(data, part(ELEMENT.data))];
    });
  return new Map(entries);
}

/** Returns the steps that lead from the present elements to those of the set. */
export function changeElements(set: NftSet, written: Elements): Step[] {
  const { key, data } = set;
  const [present, elements] = comparedParts(set, written);
  const keyOf = (values: string): Buffer => nested(ELEMENT.key, bytes(1, encode(key, values)));
  const dataOf = (values: string): Buffer[] =>
    data ? [nested(ELEMENT.data, bytes(1, encode(data, values)))] : [];
  const flagsOf = (to: string): Buffer[] => (to === INTERVAL_END ? [u32be(ELEMENT.flags, IS_END)] : []);
  const removed = difference(present, elements).map(([values, to]) =>
    nested(1, keyOf(values), ...flagsOf(to)),
  );
  const added = difference(elements, present).map(([values, to]) =>
    nested(1, keyOf(values), ...dataOf(to), ...flagsOf(to)),
  );
  return [...inMessages('deleteElements', set, removed), ...inMessages('newElements', set, added)];
}

/** Returns the elements that may differ, as they are in the kernel and as they should be. */
function comparedParts({ elements, former }: NftSet, written: Elements): [Elements, Elements] {
  if (elements !== undefined && elements !== written) return [written, elements];
  const [present, wanted] = [new Map<string, string>(), new Map<string, string>()];
  for (const [key, before] of former ?? []) {
    const now = written.get(key);
    if (before !== undefined) present.set(key, before);
    if (now !== undefined) wanted.set(key, now);
  }
  return [present, wanted];
}

function difference(some: Elements, others: Elements): [string, string][] {
  return [...some].filter(([key, data]) => others.get(key) !== data);
}

/** Empties `elements`. */
function inMessages(kind: Step[0], { name }: NftSet, elements: Buffer[]): Step[] {
  const steps: Step[] = [];
  while (elements.length > 0)
    steps.push([
      kind,
      0,
      text(SET.name, name),
      nested(ELEMENTS, ...elements.splice(0, ELEMENTS_PER_MESSAGE)),
    ]);
  return steps;
}
