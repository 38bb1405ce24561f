/** DNS messages (RFC 1035), and a model of the queries that the datapath answers. */
import { ipFamily } from '../../base/core/index.ts';
import { ipBytes, words } from '../support/packet.ts';

export const TYPE = { A: 1, SOA: 6, MX: 15, TXT: 16, AAAA: 28, OPT: 41, ANY: 255 } as const;
export const FLAG = {
  response: 0x8000,
  authoritative: 0x0400,
  truncated: 0x0200,
  recursion: 0x0100,
} as const;
const [RECURSION_AVAILABLE, CHECKING_DISABLED] = [0x80, 0x10];
const [HEADER, POINTER, TTL] = [12, 0xc00c, 5];
const [NO_ERROR, NAME_ERROR] = [0, 3];
const MAX_NAME = 70;
export const MAX_MESSAGE = 184;

/** An EDNS record (RFC 6891) with `length` bytes of options. */
export function options(length = 0): Buffer {
  return Buffer.concat([Buffer.alloc(1), words(TYPE.OPT, 1232, 0, 0, length), Buffer.alloc(length)]);
}

interface Query {
  type: number;
  class: number;
  flags: number;
  /** Numbers of questions, answers, authorities and additional records. */
  counts: [number, number, number, number];
  /** Follows the question. */
  rest: Buffer;
}

export function nameBytes(name: string): Buffer {
  const labels = name === '' ? [] : name.split('.');
  return Buffer.concat([
    ...labels.map((label) => Buffer.from(`${String.fromCharCode(label.length)}${label}`, 'latin1')),
    Buffer.alloc(1),
  ]);
}

export function query(name: string, change: Partial<Query> = {}): Buffer {
  const { type = TYPE.A, flags = FLAG.recursion, counts = [1, 0, 0, 0], rest = Buffer.alloc(0) } = change;
  return Buffer.concat([
    words(0x1234, flags, ...counts),
    nameBytes(name),
    words(type, change.class ?? 1),
    rest,
  ]);
}

/** Returns the response of the datapath to a query without an EDNS record. `address` is the answer, if any. */
export function response(asked: Buffer, address?: string, code = NO_ERROR): Buffer {
  const kept = asked.readUInt16BE(2) & (FLAG.recursion | CHECKING_DISABLED);
  const flags = FLAG.response | FLAG.authoritative | RECURSION_AVAILABLE | kept | code;
  const header = [
    words(asked.readUInt16BE(0), flags, 1, address === undefined ? 0 : 1, 0, 0),
    asked.subarray(HEADER),
  ];
  if (address === undefined) return Buffer.concat(header);
  const bytes = ipBytes(address);
  const type = ipFamily(address) === 4 ? TYPE.A : TYPE.AAAA;
  return Buffer.concat([...header, words(POINTER, type, 1, 0, TTL, bytes.length), bytes]);
}

export function unknownName(asked: Buffer): Buffer {
  return response(asked, undefined, NAME_ERROR);
}

/** Returns the labels of the name at the start, or undefined if it is invalid. */
function readName(bytes: Buffer): { labels: string[]; length: number } | undefined {
  const labels: string[] = [];
  for (let at = 0; at < bytes.length;) {
    const size = bytes.readUInt8(at);
    if (size === 0) return { labels, length: at + 1 };
    if (size > 63 || at + size >= bytes.length) return undefined;
    labels.push(bytes.toString('latin1', at + 1, at + 1 + size));
    at += 1 + size;
  }
  return undefined;
}

/** Whether the bytes after the question are one EDNS record, or nothing if there are no additional records. */
function isComplete(rest: Buffer, additional: number): boolean {
  if (additional === 0) return rest.length === 0;
  return (
    rest.length >= 11 &&
    rest.readUInt8(0) === 0 &&
    rest.readUInt16BE(1) === TYPE.OPT &&
    rest.readUInt16BE(9) === rest.length - 11
  );
}

/** Whether the header is that of a query with one question and at most one additional record. */
function isQueryHeader(message: Buffer): boolean {
  const counts = [4, 6, 8].map((at) => message.readUInt16BE(at)).join(' ');
  return (message.readUInt16BE(2) & 0xfa00) === 0 && counts === '1 0 0' && message.readUInt16BE(10) <= 1;
}

interface Question {
  labels: string[];
  type: number;
  /** The message up to the end of the question. */
  asked: Buffer;
}

/** Returns the question of a valid query for an internet name, else undefined. */
function readQuestion(message: Buffer): Question | undefined {
  if (message.length < HEADER || message.length > MAX_MESSAGE || !isQueryHeader(message)) return undefined;
  const name = readName(message.subarray(HEADER));
  if (name === undefined || name.length > MAX_NAME) return undefined;
  const end = HEADER + name.length + 4;
  if (message.length < end || message.readUInt16BE(end - 2) !== 1) return undefined;
  if (!isComplete(message.subarray(end), message.readUInt16BE(10))) return undefined;
  const labels = name.labels.map((label) => label.replace(/[A-Z]/g, (letter) => letter.toLowerCase()));
  return { labels, type: message.readUInt16BE(end - 4), asked: message.subarray(0, end) };
}

/**
 * Returns the datapath's response to a message, or undefined if the message must be forwarded. `names` contains the
 * addresses of names in lower case.
 */
export function responseTo(message: Buffer, names: Map<string, string[]>): Buffer | undefined {
  const question = readQuestion(message);
  if (question === undefined) return undefined;
  const { labels, type, asked } = question;
  const addresses = labels.some((label) => label.includes('.')) ? undefined : names.get(labels.join('.'));
  if (addresses === undefined)
    return labels.length > 1 && labels.at(-1) === 'weir' ? unknownName(asked) : undefined;
  const family = type === TYPE.A ? 4 : type === TYPE.AAAA ? 6 : 0;
  return response(
    asked,
    addresses.find((address) => ipFamily(address) === family),
  );
}
