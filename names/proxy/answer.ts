/** Answers DNS queries for names of services and containers as the datapath does (bpf/lib/dns/dns.h). */
import { addressBytes, familyOf } from '../../base/index.ts';
import { HEADER, QUESTION_END, questionOf } from './message.ts';

/**
 * Returns the addresses of a name: undefined if the DNS server has to answer, null if the name does not exist. The name
 * is in the format of DNS messages without the last zero, in lower case: each label after a byte with its length.
 */
export type Resolve = (name: string) => readonly string[] | null | undefined;

const PREFIX = 2;
const EDNS = { size: 11, type: 41 } as const;
const TTL_SECONDS = 5;
const INTERNET = 1;
const NAME_ERROR = 3;
/** Offset 12 of the message: the name of the question. */
const NAME_POINTER = 0xc00c;
const FLAG = { notQuery: 0xfa00, kept: 0x0110, response: 0x8480 } as const;
/** Address family of the record types A and AAAA. */
const FAMILIES: Partial<Record<number, 4 | 6>> = { 1: 4, 28: 6 };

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

/** Returns the offset of the byte after the question for a query with one question of the Internet class, else undefined. */
function readQuestion(message: Buffer): number | undefined {
  const end = questionOf(message)?.end;
  if (end === undefined || (message.readUInt16BE(2) & FLAG.notQuery) !== 0) return undefined;
  const [answers, authorities, additional = 0] = [6, 8, 10].map((at) => message.readUInt16BE(at));
  if (answers !== 0 || authorities !== 0 || additional > 1) return undefined;
  const isInternet = message.readUInt16BE(end - 2) === INTERNET;
  return isInternet && isComplete(message, end) ? end : undefined;
}

function recordOf(type: number, addresses: readonly string[]): Buffer | undefined {
  const address = addresses.find((item) => familyOf(item) === FAMILIES[type]);
  if (address === undefined) return undefined;
  const bytes = addressBytes(address).subarray(familyOf(address) === 4 ? 12 : 0);
  return Buffer.concat([words(NAME_POINTER, type, INTERNET, 0, TTL_SECONDS, bytes.length), bytes]);
}

/**
 * Returns the response to a query, or undefined if the DNS server has to answer it. Both have their length in front, as
 * in TCP.
 */
export function answerQuery(query: Buffer, resolve: Resolve): Buffer | undefined {
  const message = query.subarray(PREFIX);
  const end = readQuestion(message);
  if (end === undefined) return undefined;
  const name = message.toString('latin1', HEADER, end - QUESTION_END - 1);
  const addresses = resolve(name.replaceAll(/[A-Z]/g, (letter) => letter.toLowerCase()));
  if (addresses === undefined) return undefined;
  const record = recordOf(message.readUInt16BE(end - QUESTION_END), addresses ?? []);
  const code = addresses === null ? NAME_ERROR : 0;
  const flags = (message.readUInt16BE(2) & FLAG.kept) | FLAG.response | code;
  const response = Buffer.concat([
    words(message.readUInt16BE(), flags, 1, record === undefined ? 0 : 1, 0, 0),
    message.subarray(HEADER, end),
    record ?? Buffer.alloc(0),
  ]);
  return Buffer.concat([words(response.length), response]);
}
