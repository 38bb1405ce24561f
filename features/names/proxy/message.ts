/** Reads DNS messages (RFC 1035) and creates refusals. */
import { addressFromBytes } from '../../../base/core/index.ts';

/** Size of the header. Shorter messages are invalid. */
export const HEADER = 12;
/** Type and class after the name of a question. */
export const QUESTION_END = 4;
/** Type, class, TTL and length after the name of a record. */
const RECORD_HEAD = 10;
const LABEL_MAX = 63;
const NAME_MAX = 255;
/** Each byte of a label in lower case, in the format of zone files (RFC 1035, section 5.1), which is safe to print. */
const CHARACTERS = Array.from({ length: 256 }, (_, byte) => {
  const character = String.fromCharCode(byte);
  return /[^!-~]|[.\\]/.test(character) ? `\\${String(byte).padStart(3, '0')}` : character.toLowerCase();
});
const POINTER = 0xc0;
/** Limits the work for one message. Resolvers follow fewer aliases. */
const MAX_ALIASES = 16;
const TYPE = { A: 1, CNAME: 5, AAAA: 28 } as const;
const SIZE = { 4: 4, 6: 16 } as const;
const FLAG = {
  response: 0x8000,
  opcode: 0x7800,
  kept: 0x0110,
  available: 0x80,
  truncated: 0x0200,
} as const;
const CODE = { serverFailure: 2, nameError: 3, refused: 5 } as const;
const EDNS_TYPE = 41;
/** EDNS record with the error "Prohibited" (RFC 8914). */
const PROHIBITED = Buffer.from('00002904d0000000000006000f00020012', 'hex');

export interface Question {
  /** In lower case, without a dot at the end. Unusual characters are escaped, as in "a\046b" for a dot in a label. */
  name: string;
  /** Offset of the byte after the question. */
  end: number;
}

/** Returns the question of a query or response; undefined if the message has not exactly one valid question. */
export function parseQuestion(message: Buffer): Question | undefined {
  if (message.length < HEADER || message.readUInt16BE(4) !== 1) return undefined;
  if ((message.readUInt16BE(2) & FLAG.opcode) !== 0) return undefined;
  const limit = Math.min(message.length - QUESTION_END, HEADER + NAME_MAX);
  let name = '';
  for (let at = HEADER; at < limit;) {
    const size = message[at++]!;
    if (size === 0) return { name, end: at + QUESTION_END };
    if (size > LABEL_MAX || at + size >= limit) return undefined;
    if (name !== '') name += '.';
    for (const end = at + size; at < end; at++) name += CHARACTERS[message[at]!]!;
  }
  return undefined;
}

/** Returns name, type and class of the question as a key; undefined if `parseQuestion` returns undefined. */
export function questionKey(message: Buffer): string | undefined {
  const question = parseQuestion(message);
  return question && `${question.name} ${message.readUInt32BE(question.end - QUESTION_END)}`;
}

export function isResponse(message: Buffer): boolean {
  return (message.readUInt16BE(2) & FLAG.response) !== 0;
}

/** Returns the response code. */
export function responseCode(response: Buffer): number {
  return response.readUInt16BE(2) & 0xf;
}

/** Whether a response says that the server cannot answer, so that another one may. */
export function isFailure(response: Buffer): boolean {
  const code = responseCode(response);
  return code === CODE.serverFailure || code === CODE.refused;
}

/** Whether a message is a response without an error. Servers copy the records of a query into some errors. */
export function isSuccess(message: Buffer): boolean {
  return (message.readUInt16BE(2) & (FLAG.response | 0xf)) === FLAG.response;
}

/** Whether a message is a query without records in its answer section, which a server could return as its own. */
export function isPlainQuery(message: Buffer): boolean {
  return (message.readUInt16BE(2) & FLAG.response) === 0 && message.readUInt16BE(6) === 0;
}

/** Returns a copy of a message with another ID. */
export function withId(message: Buffer, id: number): Buffer {
  const copy = Buffer.from(message);
  copy.writeUInt16BE(id);
  return copy;
}

/** A name for which the name of a question is an alias (CNAME), directly or through others. */
export interface Target {
  name: string;
  /** The shortest time to live of the records that lead to it, in seconds. */
  ttl: number;
}

/** A CNAME record: the offsets of its name and of its target. */
interface AliasRecord {
  start: number;
  data: number;
  ttl: number;
}

export interface Answer {
  addresses: string[];
  targets: Target[];
  /** The shortest time to live of all records, in seconds. */
  ttl: number;
}

/** Returns the addresses in the answer section of a response, including those of other names (CNAME). */
export function readAnswer(message: Buffer, { name, end }: Question): Answer {
  const answer: Answer = { addresses: [], targets: [], ttl: Infinity };
  const aliases: AliasRecord[] = [];
  let at = end;
  for (let left = message.readUInt16BE(6); left > 0; left--) {
    const head = endOfName(message, at);
    if (head === undefined || head + RECORD_HEAD > message.length) break;
    const type = message.readUInt16BE(head);
    const [start, data, ttl] = [at, head + RECORD_HEAD, message.readUInt32BE(head + 4)];
    at = data + message.readUInt16BE(data - 2);
    if (at > message.length) break;
    answer.ttl = Math.min(answer.ttl, ttl);
    if (type === TYPE.CNAME) aliases.push({ start, data, ttl });
    if (type === TYPE.A && at - data === SIZE[4]) answer.addresses.push(ipv4At(message, data));
    if (type === TYPE.AAAA && at - data === SIZE[6]) answer.addresses.push(addressFromBytes(message, data));
  }
  return { ...answer, targets: aliasChain(message, name, aliases.slice(0, MAX_ALIASES)) };
}

/** Follows aliases from a name. Records about other names do not count. */
function aliasChain(message: Buffer, name: string, records: readonly AliasRecord[]): Target[] {
  const aliases = new Map<string | undefined, Target>();
  for (const { start, data, ttl } of records) {
    const target = nameAt(message, data);
    if (target !== undefined) aliases.set(nameAt(message, start), { name: target, ttl });
  }
  const chain: Target[] = [];
  for (let next = aliases.get(name); next && chain.length < aliases.size; next = aliases.get(next.name))
    chain.push({ name: next.name, ttl: Math.min(next.ttl, chain.at(-1)?.ttl ?? Infinity) });
  return chain;
}

/** Returns a name, which may end with a pointer, as `parseQuestion` does; undefined if it is invalid. */
function nameAt(message: Buffer, start: number): string | undefined {
  const labels: string[] = [];
  // pointers count too, because they can form a loop
  for (let at = start, length = 0; at < message.length && length < NAME_MAX; length++) {
    const size = message[at++]!;
    if (size === 0) return labels.join('.');
    if (size >= POINTER) at = ((size - POINTER) << 8) + (message[at] ?? Infinity);
    else if (size > LABEL_MAX) return undefined;
    else {
      labels.push(Array.from(message.subarray(at, at + size), (byte) => CHARACTERS[byte]).join(''));
      at += size;
      length += size;
    }
  }
  return undefined;
}

function ipv4At(bytes: Buffer, at: number): string {
  return `${bytes[at]}.${bytes[at + 1]}.${bytes[at + 2]}.${bytes[at + 3]}`;
}

/** Returns the offset after a name, which may end with a pointer; undefined if the message ends before. */
function endOfName(message: Buffer, start: number): number | undefined {
  for (let at = start; at < message.length; at += 1 + message.readUInt8(at)) {
    const size = message.readUInt8(at);
    if (size >= POINTER) return at + 2;
    if (size === 0) return at + 1;
  }
  return undefined;
}

/**
 * Returns a response without its records and with the truncation flag, so that the client repeats the query over TCP.
 */
export function truncate(response: Buffer): Buffer {
  const short = Buffer.from(response.subarray(0, parseQuestion(response)?.end ?? HEADER));
  short.writeUInt16BE(response.readUInt16BE(2) | FLAG.truncated, 2);
  short.writeUInt16BE(short.length > HEADER ? 1 : 0, 4);
  short.fill(0, 6, HEADER);
  return short;
}

/** Returns the response to a query that no server can answer. */
export function failureResponse(query: Buffer): Buffer {
  const response = truncate(query);
  response.writeUInt16BE((query.readUInt16BE(2) & FLAG.kept) | FLAG.response | CODE.serverFailure, 2);
  return response;
}

/** Whether an EDNS record follows the question, which ends at `end`. */
export function hasEdnsAt(query: Buffer, end: number): boolean {
  return query.length > end + 2 && query.readUInt16BE(end + 1) === EDNS_TYPE;
}

/** Returns the response to a query that is not allowed. Clients with EDNS also get the error "Prohibited". */
export function refusalResponse(
  query: Buffer,
  end = HEADER,
  code: 'refused' | 'nameError' = 'refused',
): Buffer {
  const hasName = end > HEADER;
  const hasEdns = hasName && hasEdnsAt(query, end);
  const response = Buffer.concat([query.subarray(0, end), hasEdns ? PROHIBITED : Buffer.alloc(0)]);
  response.writeUInt16BE(
    (query.readUInt16BE(2) & FLAG.kept) | FLAG.response | FLAG.available | CODE[code],
    2,
  );
  response.writeUInt16BE(hasName ? 1 : 0, 4);
  response.fill(0, 6, HEADER);
  response.writeUInt16BE(hasEdns ? 1 : 0, 10);
  return response;
}
