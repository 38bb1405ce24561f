/**
 * Builds DNS responses for the names that weir resolves itself, such as those of services and containers.
 *
 * Usually an eBPF program answers these queries (bpf/lib/dns/dns.h). Some reach the agent instead, such as those over
 * TCP. `answerQuery` gives them the same answer, with one address. `answerWithAll` returns many addresses, as for a
 * name that containers on several hosts share (its replicas).
 *
 * A DNS header has the ID at offset 0, the flags at 2, and the numbers of questions, answers, authority records and
 * additional records at 4, 6, 8 and 10.
 */
import { randomInt } from 'node:crypto';
import { addressBytes, ipFamily } from '../../../base/core/index.ts';
import { HEADER, QUESTION_END, parseQuestion } from './message.ts';
import { PREFIX } from './stream.ts';

/**
 * Returns the addresses of a name: undefined if the DNS server has to answer, null if the name does not exist. The name
 * is in the format of DNS messages without the last zero, in lower case: each label after a byte with its length.
 */
export type Resolve = (name: string) => readonly string[] | null | undefined;

interface Content {
  addresses: readonly string[];
  ttl: number;
  /** Further flags, and the response code. */
  flags: number;
}

/** The size of an EDNS record without options, and its record type. */
const EDNS = { size: 11, type: 41 } as const;
const TTL_SECONDS = 5;
/** Clients must stop using the replicas of a lost host within seconds. */
const REPLICA_TTL_SECONDS = 1;
/** Every client accepts a datagram of this size (RFC 1035). */
const DATAGRAM_MAX = 512;
const MESSAGE_MAX = 0xffff;
const RECORD_SIZE = { 4: 16, 6: 28 } as const;
const INTERNET = 1;
const PTR = 12;
const NAME_ERROR = 3;
/** A compression pointer to offset 12 of the message, which is the name of the question. */
const NAME_POINTER = 0xc00c;
/**
 * Masks for the header's flags. `notQuery` has QR, the opcode and TC, which are 0 in an ordinary query. `kept` has RD
 * and CD, which a response copies. `response` has QR, AA and RA.
 */
const FLAG = { notQuery: 0xfa00, kept: 0x0110, response: 0x8480, truncated: 0x0200 } as const;
/** Address family of the record types A and AAAA. */
const FAMILIES: Partial<Record<number, 4 | 6>> = { 1: 4, 28: 6 };

/** Returns the values as 16-bit numbers in network byte order. */
function words(...values: number[]): Buffer {
  const bytes = Buffer.alloc(values.length * 2);
  for (const [i, value] of values.entries()) bytes.writeUInt16BE(value, i * 2);
  return bytes;
}

/** Whether the first bytes of a stream can be those of a query. */
export function isQueryStart(bytes: Buffer): boolean {
  const message = bytes.subarray(PREFIX);
  return (message.readUInt16BE(2) & FLAG.notQuery) === 0 && message.readUInt16BE(4) === 1;
}
/** Number of bytes that `isQueryStart` needs. */
export const QUERY_START = PREFIX + HEADER;

/** Whether nothing but an EDNS record, if the header announces a record, follows the question. */
function isComplete(message: Buffer, end: number): boolean {
  const rest = message.subarray(end);
  if (message.readUInt16BE(10) === 0) return rest.length === 0;
  return (
    rest.length >= EDNS.size &&
    rest.readUInt8(0) === 0 &&
    rest.readUInt16BE(1) === EDNS.type &&
    rest.readUInt16BE(9) === rest.length - EDNS.size
  );
}

/**
 * Returns the offset of the byte after the question for a query with one question of the Internet class, else
 * undefined.
 */
function readQuestion(message: Buffer): number | undefined {
  const end = parseQuestion(message)?.end;
  if (end === undefined || (message.readUInt16BE(2) & FLAG.notQuery) !== 0) return undefined;
  const [answers, authorities, additional = 0] = [6, 8, 10].map((at) => message.readUInt16BE(at));
  if (answers !== 0 || authorities !== 0 || additional > 1) return undefined;
  const isInternet = message.readUInt16BE(end - 2) === INTERNET;
  return isInternet && isComplete(message, end) ? end : undefined;
}

function addressRecord(type: number, address: string, ttl: number): Buffer {
  const bytes = addressBytes(address).subarray(ipFamily(address) === 4 ? 12 : 0);
  return Buffer.concat([words(NAME_POINTER, type, INTERNET, 0, ttl, bytes.length), bytes]);
}

/** Returns the addresses of the family that a question requests. The question ends at the offset `end`. */
function askedAddresses(query: Buffer, end: number, addresses: readonly string[]): string[] {
  const family = FAMILIES[query.readUInt16BE(end - QUESTION_END)];
  return addresses.filter((address) => ipFamily(address) === family);
}

function buildResponse(query: Buffer, end: number, { addresses, ttl, flags }: Content): Buffer {
  const type = query.readUInt16BE(end - QUESTION_END);
  const allFlags = (query.readUInt16BE(2) & FLAG.kept) | FLAG.response | flags;
  return Buffer.concat([
    words(query.readUInt16BE(), allFlags, 1, addresses.length, 0, 0),
    query.subarray(HEADER, end),
    ...addresses.map((address) => addressRecord(type, address, ttl)),
  ]);
}

/** Returns the response to a query, or undefined if the DNS server has to answer it. It has at most one address. */
export function answerQuery(message: Buffer, resolve: Resolve): Buffer | undefined {
  const end = readQuestion(message);
  if (end === undefined) return undefined;
  const name = message.toString('latin1', HEADER, end - QUESTION_END - 1);
  const found = resolve(name.replaceAll(/[A-Z]/g, (letter) => letter.toLowerCase()));
  if (found === undefined) return undefined;
  const addresses = askedAddresses(message, end, found ?? []).slice(0, 1);
  const flags = found === null ? NAME_ERROR : 0;
  return buildResponse(message, end, { addresses, ttl: TTL_SECONDS, flags });
}

/**
 * Returns a response with all addresses of the requested family in random order, or undefined if the query is not an
 * ordinary one. If not all fit into a datagram, it has as many as fit, and the truncation flag.
 */
export function answerWithAll(
  query: Buffer,
  all: readonly string[],
  isDatagram: boolean,
  ttl = REPLICA_TTL_SECONDS,
): Buffer | undefined {
  const end = readQuestion(query);
  if (end === undefined) return undefined;
  const asked = shuffle(askedAddresses(query, end, all));
  const size = RECORD_SIZE[ipFamily(asked[0] ?? '::')];
  const room = Math.floor(((isDatagram ? DATAGRAM_MAX : MESSAGE_MAX) - end) / size);
  const flags = isDatagram && asked.length > room ? FLAG.truncated : 0;
  return buildResponse(query, end, { addresses: asked.slice(0, room), ttl, flags });
}

/** Returns the response to a reverse lookup; undefined if the query is another one, or DNS cannot express the name. */
export function answerWithName(query: Buffer, name: string): Buffer | undefined {
  const end = readQuestion(query);
  if (end === undefined || query.readUInt16BE(end - QUESTION_END) !== PTR) return undefined;
  const labels = name.split('.').map((label) => Buffer.from(label));
  const data = Buffer.concat([...labels.flatMap((label) => [Buffer.of(label.length), label]), Buffer.of(0)]);
  if (data.length > 255 || labels.some(({ length }) => length === 0 || length > 63)) return undefined;
  const response = buildResponse(query, end, { addresses: [], ttl: 0, flags: 0 });
  response.writeUInt16BE(1, 6);
  return Buffer.concat([
    response,
    words(NAME_POINTER, PTR, INTERNET, 0, REPLICA_TTL_SECONDS, data.length),
    data,
  ]);
}

function shuffle(items: string[]): string[] {
  for (let i = items.length - 1; i > 0; i--) {
    const other = randomInt(i + 1);
    [items[i], items[other]] = [items[other]!, items[i]!];
  }
  return items;
}
