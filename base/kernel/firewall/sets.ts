/**
 * Describes the sets and maps in weir's tables of nf_tables, and encodes the netlink messages that create, read and
 * change them. A set lets one firewall rule match many addresses or ports, and a map also gives a value for each. A
 * `Step` is one message of a transaction (nftables-write.ts). table.ts decides which ones to send.
 */
import type { Attributes } from '../netlink/attribute.ts';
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
  u64be,
} from '../netlink/attribute.ts';
import { FLAG } from '../netlink/message.ts';
import { lengthOf } from './expressions.ts';
import type { Field, SetKey } from './expressions.ts';
import type { Step, TableName } from './nftables-write.ts';
import { listIn, listInParts } from './nftables.ts';

/** Key → data, which is empty in a set. Each is the values of its fields, separated by spaces. */
export type Elements = ReadonlyMap<string, string>;

export interface NftSet extends SetKey {
  /** The fields of the values. If they are given, the set is a map. */
  data?: readonly Field[];
  /** The elements. Without them and `bounds`, the set is dynamic: rules add the elements, each with a timeout. */
  elements?: Elements;
  /** The number of elements that rules can add to a dynamic set, if it is not `DYNAMIC_SIZE`. */
  capacity?: number;
  /**
   * Only for a set whose `elements` are changed in place (live-set.ts): the data that each changed key had at the last
   * write, or undefined if the key is new.
   */
  former?: ReadonlyMap<string, string | undefined>;
  /**
   * Whether the set contains intervals. Each element then begins one, or has the data INTERVAL_END and is the first
   * value after one.
   */
  hasIntervals?: true;
  /**
   * Replaces `elements` for a large set of intervals that never changes; set-summary.ts compares it. Yields the bounds
   * in ascending order: the first value of each interval, and the first one after it.
   */
  bounds?: () => Iterable<Bound>;
}

export interface Bound {
  key: Uint8Array;
  isEnd: boolean;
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
const ELEMENT = { key: 1, data: 2, flags: 3, timeout: 4 } as const;
/** Elements are split over messages, because a netlink attribute has at most 64 KB. */
const ELEMENTS_PER_MESSAGE = 500;

/** Returns the size of a key or value in bytes. Concatenated fields are padded, but a single field is not. */
function totalSize(fields: readonly Field[]): number {
  return fields.length === 1 ? fields[0]!.size : lengthOf(fields);
}

/** Returns the type of a key as the command nft numbers it: six bits for each field. */
function concatenatedType(fields: readonly Field[]): number {
  return fields.reduce((all, { type }) => (all << 6) | type, 0);
}

/** Encodes values such as "10.0.0.1 80". A field of more than two bytes is an address, unless it is in host order. */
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

/** Whether the rules add the elements of a set, each with a timeout. */
export function isDynamic({ elements, bounds }: NftSet): boolean {
  return elements === undefined && bounds === undefined;
}

/** Returns the step that creates a set. `id` must be unique in the transaction. */
export function createSet(set: NftSet, id: number): Step {
  const { name, key, data, hasIntervals, capacity = DYNAMIC_SIZE } = set;
  const flags = (data ? IS_MAP : 0) | (isDynamic(set) ? IS_DYNAMIC : 0) | (hasIntervals ? HAS_INTERVALS : 0);
  return [
    'newSet',
    FLAG.create,
    text(SET.name, name),
    u32be(SET.flags, flags),
    u32be(SET.keyType, concatenatedType(key)),
    u32be(SET.keyLength, totalSize(key)),
    u32be(SET.id, id),
    ...(data ? [u32be(SET.dataType, concatenatedType(data)), u32be(SET.dataLength, totalSize(data))] : []),
    ...(isDynamic(set) ? [nested(SET.limits, u32be(1, capacity))] : []),
  ];
}

/** Yields the steps that give a new set its `bounds`. Each is encoded when it is needed; `onBound` sees its elements. */
export function* addBounds(set: NftSet, onBound?: (bound: Bound) => void): Generator<Step> {
  const key = nested(ELEMENT.key, bytes(1, Buffer.alloc(totalSize(set.key))));
  const [start, end] = [nested(1, key), nested(1, key, u32be(ELEMENT.flags, IS_END))];
  const elements = Buffer.alloc(set.bounds ? ELEMENTS_PER_MESSAGE * end.length : 0);
  let [count, size] = [0, 0];
  for (const bound of set.bounds?.() ?? []) {
    onBound?.(bound);
    const element = bound.isEnd ? end : start;
    elements.set(element, size);
    elements.set(bound.key, size + start.length - bound.key.length);
    size += element.length;
    if (++count < ELEMENTS_PER_MESSAGE) continue;
    yield* inMessages('newElements', set, [elements.subarray(0, size)]);
    [count, size] = [0, 0];
  }
  if (count > 0) yield* inMessages('newElements', set, [elements.subarray(0, size)]);
}

/** Returns the steps that add keys to a dynamic set for some seconds, as a rule would. */
export function addExpiring(set: NftSet, keys: readonly string[], seconds: number): Step[] {
  const timeout = u64be(ELEMENT.timeout, BigInt(seconds * 1000));
  const elements = keys.map((key) => nested(1, nested(ELEMENT.key, bytes(1, encode(set.key, key))), timeout));
  return inMessages('newElements', set, elements);
}

export function deleteSet(name: string): Step {
  return ['deleteSet', 0, text(SET.name, name)];
}

export function setNames(table: TableName): string[] {
  return listIn(table, 'sets').flatMap((found) => readText(found, SET.name) ?? []);
}

export function readElements(table: TableName, { name, key, data = [] }: NftSet): Elements {
  const entries = listIn(table, 'elements', text(SET.name, name))
    .flatMap(decodeElements)
    .map((element): [string, string] => [
      decode(key, element.key),
      element.isEnd ? INTERVAL_END : decode(data, element.data),
    ]);
  return new Map(entries);
}

interface Element {
  key: Buffer;
  data: Buffer | undefined;
  isEnd: boolean;
}

/** Yields the elements of a set as the kernel has them, some hundreds at a time. Yields none if it does not exist. */
export function* listElementsInParts(table: TableName, name: string): Generator<Element[]> {
  for (const found of listInParts(table, 'elements', text(SET.name, name))) yield decodeElements(found);
}

function decodeElements(found: Attributes): Element[] {
  return decodeList(found.get(ELEMENTS) ?? Buffer.alloc(0)).map(([, value]) => decodeElement(value));
}

function decodeElement(value: Buffer): Element {
  const element = decodeAttributes(value);
  const part = (type: number): Buffer | undefined => readNested(element, type).get(1);
  const isEnd = ((element.get(ELEMENT.flags)?.readUInt32BE() ?? 0) & IS_END) !== 0;
  return { key: part(ELEMENT.key) ?? Buffer.alloc(0), data: part(ELEMENT.data), isEnd };
}

/** Returns the attributes of a request for the elements with these keys. */
export function selectElements(name: string, keys: readonly Buffer[]): Buffer[] {
  const elements = keys.map((key) => nested(1, nested(ELEMENT.key, bytes(1, key))));
  return [text(SET.name, name), nested(ELEMENTS, ...elements)];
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

/**
 * Returns the elements that may differ, as they are in the kernel and as they should be. If `written` is the set's own map,
 * the set changes in place (live-set.ts), and only the keys in `former` are compared.
 */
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

/** Splits `elements` into messages, and empties the array. */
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
