/**
 * Reads DNS messages (RFC 1035) for weir's DNS proxy: the name in a query, which is checked against a container's
 * rules, and the addresses and aliases in an answer, which are then allowed. It also builds refusals and other error
 * responses. The messages come from containers and from any server, so they may be malformed.
 *
 * The header has the ID at offset 0, the flags and the response code at 2, and the numbers of questions, answers,
 * authority records and additional records at 4, 6, 8 and 10. The question follows: a name as labels, each after its
 * length, and then the type and the class.
 */
import { addressFromBytes } from '../../../base/core/index.ts';

/** Size of the header. Shorter messages are invalid. */
export const HEADER = 12;
/** Type and class after the name of a question. */
export const QUESTION_END = 4;
/** Type, class, TTL and length after the name of a record. */
const RECORD_HEAD = 10;
const LABEL_MAX = 63;
const NAME_MAX = 255;
/**
 * The text for each byte of a label: in lower case, and escaped as in zone files (RFC 1035, section 5.1), so it is safe
 * to print.
 */
const CHARACTERS = Array.from({ length: 256 }, (_, byte) => {
  const character = String.fromCharCode(byte);
  return /[^!-~]|[.\\]/.test(character) ? `\\${String(byte).padStart(3, '0')}` : character.toLowerCase();
});
/** For each byte, the code of its text in `CHARACTERS`, or 0 if it needs an escape. */
const PLAIN = Uint8Array.from(CHARACTERS, (text) => (text.length === 1 ? text.charCodeAt(0) : 0));
const DOT = 0x2e;
/**
 * The buffer in which the name of a question is built. Appending characters to a string would take several times as
 * long.
 */
const nameBytes = Buffer.alloc(4 * NAME_MAX);
/** The number of recent questions and of recent addresses that are kept, as a power of two. */
const RECENT_BITS = 11;
/** A length byte from this value on starts a compression pointer: the name continues at another offset. */
const POINTER = 0xc0;
/** Limits the work for one message. Resolvers follow fewer aliases. */
const MAX_ALIASES = 16;
export const TYPE = { A: 1, CNAME: 5, PTR: 12, MX: 15, AAAA: 28 } as const;
const SIZE = { 4: 4, 6: 16 } as const;
/**
 * Masks for the header's flags. `kept` has RD and CD, which a response copies from its query, and `available` is RA.
 */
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
  /**
   * The name, in lower case and without a final dot. Unusual characters are escaped, as in "a\046b" for a dot in a
   * label.
   */
  readonly name: string;
  /** Offset of the byte after the question. */
  readonly end: number;
}

interface KnownQuestion {
  question: Question;
  typeAndClass: number;
  key: string;
}

// Caches of recent questions and addresses. The same question is parsed from its query, from its answer and for the
// event that reports it, and its texts are keys of many maps. Creating new strings would take most of that time. An
// entry replaces an earlier one with the same hash.
const recentQuestions = Array.from<KnownQuestion | undefined>({ length: 1 << RECENT_BITS });
const recentAddresses = Array.from<{ bits: number; text: string } | undefined>({ length: 1 << RECENT_BITS });

function recentIndex(hash: number): number {
  return Math.imul(hash, 0x9e37_79b1) >>> (32 - RECENT_BITS);
}

/** Returns the question of a query or response; undefined if the message has not exactly one valid question. */
export function parseQuestion(message: Buffer): Question | undefined {
  return findQuestion(message)?.question;
}

/** Returns name, type and class of the question as a key; undefined if `parseQuestion` returns undefined. */
export function questionKey(message: Buffer): string | undefined {
  return findQuestion(message)?.key;
}

function findQuestion(message: Buffer): KnownQuestion | undefined {
  if (message.length < HEADER || message.readUInt16BE(4) !== 1) return undefined;
  if ((message.readUInt16BE(2) & FLAG.opcode) !== 0) return undefined;
  const limit = Math.min(message.length - QUESTION_END, HEADER + NAME_MAX);
  let length = 0;
  for (let at = HEADER; at < limit;) {
    const size = message[at++]!;
    if (size === 0) return knownQuestion(length, message.readUInt32BE(at), at + QUESTION_END);
    if (size > LABEL_MAX || at + size >= limit) return undefined;
    if (length > 0) nameBytes[length++] = DOT;
    for (const end = at + size; at < end; at++) {
      const byte = message[at]!;
      if (PLAIN[byte] === 0) length += nameBytes.write(CHARACTERS[byte]!, length, 'latin1');
      else nameBytes[length++] = PLAIN[byte]!;
    }
  }
  return undefined;
}

/** Returns the question whose name is the first `length` bytes of `nameBytes`, from the cache if it is there. */
function knownQuestion(length: number, typeAndClass: number, end: number): KnownQuestion {
  let hash = typeAndClass | 0;
  for (let at = 0; at < length; at++) hash = Math.imul(hash ^ nameBytes[at]!, 0x0100_0193);
  const known = recentQuestions[recentIndex(hash)];
  if (known?.typeAndClass === typeAndClass && isInNameBytes(known.question.name, length)) return known;
  const name = nameBytes.toString('latin1', 0, length);
  const added = { question: { name, end }, typeAndClass, key: `${name} ${typeAndClass}` };
  return (recentQuestions[recentIndex(hash)] = added);
}

function isInNameBytes(name: string, length: number): boolean {
  if (name.length !== length) return false;
  for (let at = 0; at < length; at++) if (name.charCodeAt(at) !== nameBytes[at]) return false;
  return true;
}

/** Returns the type of record that the question of a message asks for. */
export function questionType(message: Buffer, { end }: Question): number {
  return message.readUInt16BE(end - QUESTION_END);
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

/** Whether the header is that of a query with one question, which other protocols on port 53 do not have. */
export function isStandardQuery(message: Buffer): boolean {
  if (message.length < HEADER) return false;
  return (message.readUInt16BE(2) & (FLAG.response | FLAG.opcode)) === 0 && message.readUInt16BE(4) === 1;
}

/** Returns a copy of a message with another ID. */
export function withId(message: Buffer, id: number): Buffer {
  const copy = Buffer.allocUnsafe(message.length);
  copy.set(message);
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
    const address = addressAt(message, type, data, at - data);
    if (address === undefined) continue;
    // Most answers have one address, and `push` would allocate space for 17.
    if (answer.addresses.length === 0) answer.addresses = [address];
    else answer.addresses.push(address);
  }
  if (aliases.length > 0) answer.targets = aliasChain(message, name, aliases.slice(0, MAX_ALIASES));
  return answer;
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
  // Pointers count towards the limit too, because they can form a loop.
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

function addressAt(message: Buffer, type: number, at: number, size: number): string | undefined {
  if (type === TYPE.A && size === SIZE[4]) return ipv4At(message, at);
  return type === TYPE.AAAA && size === SIZE[6] ? addressFromBytes(message, at) : undefined;
}

function ipv4At(bytes: Buffer, at: number): string {
  const bits = bytes.readInt32BE(at);
  const known = recentAddresses[recentIndex(bits)];
  if (known?.bits === bits) return known.text;
  const text = `${bytes[at]}.${bytes[at + 1]}.${bytes[at + 2]}.${bytes[at + 3]}`;
  recentAddresses[recentIndex(bits)] = { bits, text };
  return text;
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

/**
 * Returns the response to a query that is not allowed. Clients with EDNS also get the error "Prohibited". `end` is the
 * offset after the question; without it, the response has no question. `nameError` is NXDOMAIN.
 */
export function refusalResponse(query: Buffer, end = HEADER, code: keyof typeof CODE = 'refused'): Buffer {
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
