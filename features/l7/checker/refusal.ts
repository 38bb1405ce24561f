/**
 * Writes the response to a denied request in the protocol of its client: git, MCP or GraphQL. These clients do not show
 * the text of a plain 403, and some wait forever for an answer. With the reason in their own format, a user or a coding
 * agent sees what is allowed instead.
 *
 * The proxy has already denied the request, and nothing here can change that. So the body is read leniently.
 */
import { constants, gunzipSync } from 'node:zlib';

/** `gh` is GraphQL from GitHub's command, which prints errors readably only if the status is 200. */
export type Protocol = 'git' | 'mcp' | 'graphql' | 'gh';

export interface DeniedRequest {
  protocol: Protocol;
  /** The lines that explain the denial. */
  lines: string[];
  /** The reason in a few words, which git prints beside each ref. */
  summary: string;
  isGzip: boolean;
  /** The first and the last bytes of the body. */
  start: Buffer;
  end: Buffer;
}

export interface Refusal {
  status: number;
  type: string;
  body: Buffer;
}

/** The number of bytes in `start`. It has room for more than 2,000 refs. */
export const START_BYTES = 256 * 1024;
export const END_BYTES = 1024;
const FLUSH = '0000';
const BAND = { data: '\x01', progress: '\x02' };
/** The bytes of data that fit into a packet of git's smaller side band. */
const BAND_BYTES = 995;
const COMMAND = /^[\da-f]{40,64} [\da-f]{40,64} ([!-~\x80-\xff]+)/;
/** An error code from the range that JSON-RPC leaves to applications. */
const MCP_DENIED = 403;
const ID = String.raw`"id"\s*:\s*(-?\d+|"[^"\\]*")\s*`;
const VERSION = String.raw`\s*"jsonrpc"\s*:\s*"2\.0"\s*`;
/** Match the ID as one of the first or last keys of a message, where the SDKs put it. */
const FIRST_ID = new RegExp(String.raw`^\s*\{(?:${VERSION},)?(?:\s*"method"\s*:\s*"[^"\\]*"\s*,)?\s*${ID},`);
const LAST_ID = new RegExp(String.raw`,\s*${ID}(?:,${VERSION})?\}\s*$`);

/** Returns the response. It is a plain 403 if the body has nothing that the protocol could answer. Never throws. */
export function buildRefusal(request: DeniedRequest): Refusal {
  const text = request.lines.join('\n');
  const plain = { status: 403, type: 'text/plain', body: Buffer.from(`${text}\n`) };
  if (request.protocol === 'graphql' || request.protocol === 'gh')
    return json(request.protocol === 'gh' ? 200 : 403, { errors: [{ message: text }] });
  try {
    const start = request.isGzip ? unpack(request.start) : request.start;
    if (request.protocol === 'git') return gitRefusal(start.toString('latin1'), request) ?? plain;
    return mcpRefusal(start.toString(), request.end.toString(), text) ?? plain;
  } catch {
    return plain;
  }
}

/** Unpacks the start of a body in gzip. Throws if it is invalid, or grows much more than a pack of git does. */
function unpack(start: Buffer): Buffer {
  return gunzipSync(start, { finishFlush: constants.Z_SYNC_FLUSH, maxOutputLength: 4 * START_BYTES });
}

function json(status: number, value: unknown): Refusal {
  return { status, type: 'application/json', body: Buffer.from(JSON.stringify(value)) };
}

/** Returns git's report that each ref was rejected (see gitprotocol-pack). git reads it only with the status 200. */
function gitRefusal(body: string, { lines, summary }: DeniedRequest): Refusal | undefined {
  const result = (text: string): Refusal => ({
    status: 200,
    type: 'application/x-git-receive-pack-result',
    body: Buffer.from(text, 'latin1'),
  });
  // git sends an empty list before a large push, and names the refs only if that succeeds.
  if (body === FLUSH) return result('');
  const commands = readPackets(body);
  const refs = commands.flatMap((line) => COMMAND.exec(line)?.[1] ?? []);
  const capabilities = commands.find((line) => line.includes('\0'))?.split(/[\0\s]/) ?? [];
  const has = (name: string): boolean => capabilities.some((each) => each.startsWith(name));
  // A client that expects no report would take the status 200 for success.
  if (refs.length === 0 || !has('report-status')) return undefined;
  // Only the first ref gets a long summary, so that a small request cannot cause a large response.
  const reasons = refs.map((ref, at) => `ng ${ref} ${at === 0 ? summary : summary.slice(0, 200)}\n`);
  const report = ['unpack ok\n', ...reasons].map(packet).join('') + FLUSH;
  if (!has('side-band')) return result(report);
  return result(inBand(BAND.progress, `${lines.join('\n')}\n`) + inBand(BAND.data, report) + FLUSH);
}

/** Returns the contents of the whole packets before the first flush. */
function readPackets(body: string): string[] {
  const contents: string[] = [];
  for (let at = 0; ;) {
    const length = Number(`0x${body.slice(at, at + FLUSH.length)}`);
    if (!(length > FLUSH.length && at + length <= body.length)) return contents;
    contents.push(body.slice(at + FLUSH.length, at + length));
    at += length;
  }
}

function packet(content: string): string {
  return (content.length + FLUSH.length).toString(16).padStart(FLUSH.length, '0') + content;
}

function inBand(band: string, data: string): string {
  const count = Math.ceil(data.length / BAND_BYTES);
  const part = (at: number): string => data.slice(at * BAND_BYTES, (at + 1) * BAND_BYTES);
  return Array.from({ length: count }, (_, at) => packet(band + part(at))).join('');
}

/** Returns a JSON-RPC error for each request in the body. Clients look for it only in a response with the status 200. */
function mcpRefusal(start: string, end: string, message: string): Refusal | undefined {
  const errorFor = (id: unknown, at = 0): unknown => ({
    jsonrpc: '2.0',
    id,
    // Only the first error has all lines, so that a small request cannot cause a large response.
    error: { code: MCP_DENIED, message: at === 0 ? message : 'Access denied' },
  });
  const body = readMessages(start, end);
  const ids = [body].flat().flatMap(requestId);
  if (ids.length === 0) return undefined;
  return json(200, Array.isArray(body) ? ids.map(errorFor) : errorFor(ids[0]));
}

/** Parses the body. For one that is too large, it returns a message with only the ID. Throws if that is not found. */
function readMessages(start: string, end: string): unknown {
  try {
    return JSON.parse(start);
  } catch {
    return {
      jsonrpc: '2.0',
      method: '',
      id: JSON.parse((FIRST_ID.exec(start) ?? LAST_ID.exec(end))?.[1] ?? ''),
    };
  }
}

/** Returns the ID of a request in a list, and no ID for a notification or a response, which must get no answer. */
function requestId(message: unknown): (string | number)[] {
  const { jsonrpc, method, id } = (message ?? {}) as Record<string, unknown>;
  const isRequest = jsonrpc !== undefined && method !== undefined;
  return isRequest && (typeof id === 'string' || typeof id === 'number') ? [id] : [];
}
