/** The format of HAProxy's log, and its translation into records. */
import { cachedForBatch } from '../../../observe/index.ts';
import type { Direction, HttpRequest } from '../../../policy/index.ts';
import type { RequestRecord } from '../engine.ts';
import { HELLO_MS } from '../limits.ts';
import { describeRefusal, NOT_HTTP, pathWithoutValues } from '../record-text.ts';
import { CAUSE, withCause } from './causes.ts';
import { NOTES } from './changes-config.ts';
import { REFUSALS, TOKEN } from './changes.ts';
import type { HaproxyKind } from './maps.ts';

export const RING = 'requests';
export const SENT_NOTHING = 'the client sent nothing';
export const ENDS = ['%ci', '%cp', '%fi', '%fp'];
/**
 * The rule that keeps the addresses of a connection with requests as text. Formatting them for each request would take
 * half the time of the log.
 */
export const KEEP_ENDS = String.raw`tcp-request session set-var-fmt(sess.ends) "%[src]\t%[src_port]\t%[dst]\t%[dst_port]"`;

type Decision = Pick<RequestRecord, 'verdict' | 'direction' | 'rule'>;
/** Returns the side to name for a request that was refused before the rules were read. The slot may be NaN. */
export type DirectionOf = (slot: number, serverName?: string) => Direction;

const VERDICTS = { a: 'allowed', u: 'audited', d: 'denied' } as const;
/** Has the time, the fields before the latency, that, the fields from a status on, and the target, if that is the last. */
const ANSWERED_LINE = /^http\t(\d+)\t((?:[^\t]*\t){7})\+?(\d+)\t([1-9](?:[^\t]*\t){5})([^\t]*)$/;
const AUTHORITY = /^[a-z][a-z\d+.-]*:\/\/[^/?]*/i;

/**
 * Returns the format of a listener's log. Fields are separated by tabs, which HAProxy escapes in the text of requests.
 */
export function logFormat(kind: HaproxyKind, recordsValues: boolean, isOpened = false): string {
  const slot = isOpened ? '%[var(sess.slot)]/%[var(sess.bare)]' : '%[so_name]';
  const common = ['%[date(0,ms)]', slot, '%[var(txn.result)]', CAUSE];
  const tls = [...ENDS, '%Tt', '%ts', '%[var(txn.whole)]', '%[var(txn.name)]'];
  const values = recordsValues ? ['%HU', '%[var(txn.key),bytes(0,8192),base64]'] : ['%HU'];
  const http = ['%[var(sess.ends)]', '%Ta', '%ST', '%HV', '%HM', '%hr', NOTES, ...values];
  return [kind, ...common, ...(kind === 'tls' ? tls : http)].join(String.raw`\t`);
}

/** Returns the time at which a line was written, or 0 if it has none. */
export function loggedAt(line: string): number {
  return Number(line.split('\t', 2)[1]) || 0;
}

/**
 * Returns a function that parses a line, unless it describes no request or was written before the time `since`. Most
 * requests of a connection differ only in their times and their target, so it parses the rest once for each batch.
 */
export function recordParser(
  directionOf: DirectionOf,
): (line: string, since: number) => RequestRecord | undefined {
  const parseOnce = cachedForBatch((line: string) => parseRecord(line, directionOf));
  return (line, since) => {
    const parts = ANSWERED_LINE.exec(line);
    const similar = parts && parseOnce(`http\t0\t${parts[2]}0\t${parts[4]}/`);
    if (parts === null || similar?.verdict !== 'allowed' || similar.request.kind !== 'http')
      return loggedAt(line) < since ? undefined : parseRecord(line, directionOf);
    const [now, latencyMs] = [Number(parts[1]), Number(parts[3])];
    const request = { ...similar.request, path: pathWithoutValues(parsePath(parts[5]!)) };
    return now < since ? undefined : { ...similar, time: now - latencyMs, latencyMs, request };
  };
}

function parseRecord(line: string, directionOf: DirectionOf): RequestRecord | undefined {
  const fields = line.split('\t');
  const [kind, now, place = '', results = '', cause = ''] = fields;
  const [elapsed, rest] = [fields[9], fields.slice(10)];
  if (rest.length < 3) return undefined;
  const slash = place.indexOf('/');
  const elapsedMs = Math.max(0, Number(elapsed));
  const { verdict, direction, rule } = parseDecision(results) ?? {
    verdict: 'denied' as const,
    direction: directionOf(Number.parseInt(place, 10)),
    rule: 0,
  };
  const { client, server } = parseEnds(fields.slice(5, 9));
  const request =
    kind === 'tls' ? { kind: 'tls' as const, serverName: decodeField(rest[2]) } : parseHttpRequest(rest);
  const record: RequestRecord = {
    time: Number(now) - elapsedMs,
    client,
    server,
    request,
    verdict,
    direction,
    rule,
  };
  if (slash >= 0) record.serverName = decodeField(place.slice(slash + 1));
  const progress = { isDecided: results !== '-', elapsedMs };
  const detailed =
    kind === 'tls'
      ? withTlsDetails(record, rest, progress)
      : withChanges(withHttpDetails(record, rest, progress), rest[4]);
  return cause === '-' ? detailed : withCause(detailed ?? record, cause, progress.isDecided);
}

/** Reads the fields `ENDS`. */
export function parseEnds([client = '', from, server = '', to]: string[]): Pick<
  RequestRecord,
  'client' | 'server'
> {
  return { client: { address: client, port: Number(from) }, server: { address: server, port: Number(to) } };
}

/** Parses the results of a request's steps, of which the last one comes first. */
function parseDecision(results: string): Decision | undefined {
  let decision: Decision | undefined;
  for (const result of results.split('/').toReversed()) {
    const [, letter, side, rule, ruler = ''] = /^.([aud])([ei])(\d+)(x*)(?::[-\w]*)?$/.exec(result) ?? [];
    if (letter === undefined) return undefined;
    const verdict = VERDICTS[letter as keyof typeof VERDICTS];
    const step: Decision = {
      verdict,
      direction: side === 'e' ? 'egress' : 'ingress',
      rule: Number(rule) + ruler.length,
    };
    if (decision === undefined || outweighs(step, decision)) decision = step;
  }
  return decision;
}

function outweighs(later: Decision, earlier: Decision): boolean {
  if (later.verdict === 'denied') return true;
  return (
    earlier.verdict === 'allowed' &&
    (later.verdict === 'audited' || earlier.rule === 0 || later.direction !== earlier.direction)
  );
}

interface Progress {
  isDecided: boolean;
  elapsedMs: number;
}

function withTlsDetails(
  record: RequestRecord,
  [state = '', whole]: string[],
  { isDecided, elapsedMs }: Progress,
): RequestRecord | undefined {
  // Without a decision, the connection has another protocol, or has ended before its first byte.
  if (!isDecided)
    return state.startsWith('P') && elapsedMs >= HELLO_MS / 2
      ? { ...record, reason: SENT_NOTHING }
      : undefined;
  if (record.verdict !== 'allowed' && whole === '-')
    record.reason = 'the handshake does not start with a complete hello in one TLS record';
  return record;
}

function parseHttpRequest([, , method = '', captured = '', , target = '', key]: string[]): HttpRequest {
  if (method === '<BADREQ>') return { kind: 'http', method: '', path: '', host: '', headers: [] };
  const host = unescape(captured.slice(1, captured.indexOf('|')));
  const whole = parsePath(target);
  const path = key === undefined ? pathWithoutValues(whole) : whole;
  return {
    kind: 'http',
    method: unescape(method),
    path,
    host,
    headers: key === undefined ? [] : parseHeaders(key),
  };
}

function parsePath(target: string): string {
  return unescape(target.startsWith('/') ? target : target.replace(AUTHORITY, ''));
}

function withHttpDetails(
  record: RequestRecord,
  [status, version, , captured = '']: string[],
  { isDecided, elapsedMs }: Progress,
): RequestRecord {
  if (Number(status) > 0) {
    record.status = Number(status);
    record.latencyMs = elapsedMs;
  }
  if (version === 'HTTP/2.0') record.protocol = captured.endsWith('|application/grpc}') ? 'gRPC' : 'HTTP/2';
  else if (version?.startsWith('HTTP/') === true) record.protocol = version;
  if (record.verdict === 'allowed') return record;
  const reason = isDecided ? describeRefusal(record.request as HttpRequest) : NOT_HTTP;
  return reason === undefined ? record : { ...record, reason };
}

function parseHeaders(key: string): HttpRequest['headers'] {
  const lines = Buffer.from(key, 'base64')
    .toString()
    .matchAll(/^([^:\s]+): (.*)\r$/gm);
  return Array.from(lines, ([, name = '', value = '']) => [name, value]);
}

export function decodeField(field = '-'): string {
  return field === '-' ? '' : field;
}

/** Decodes the special bytes that HAProxy writes as #HH. */
function unescape(text: string): string {
  if (!text.includes('#')) return text;
  return text.replaceAll(/(?:#[\dA-F]{2})+/g, (run) =>
    Buffer.from(run.replaceAll('#', ''), 'hex').toString(),
  );
}

type Changes = Partial<Pick<RequestRecord, 'verdict' | 'reason' | 'secrets' | 'mismatches'>>;

/** Reads what the log says about the changes of a request's headers. Adds to a record. `notes` is the field `NOTES`. */
function withChanges(record: RequestRecord, notes = '-'): RequestRecord {
  return notes === '-' ? record : Object.assign(record, parseChanges(notes));
}

function parseChanges(notes: string): Changes {
  const namesOf = (letter: string): string[] => {
    const found = notes.split('/').filter((each) => each.startsWith(letter));
    return [...new Set(found.map((each) => Buffer.from(each.slice(1), 'hex').toString()))].toSorted();
  };
  const [refusal] = namesOf(TOKEN.refusal);
  if (refusal !== undefined) return { verdict: 'denied', reason: REFUSALS[refusal as keyof typeof REFUSALS] };
  const [secrets, mismatches] = [namesOf(TOKEN.secret), namesOf(TOKEN.log)];
  return { ...(secrets.length > 0 && { secrets }), ...(mismatches.length > 0 && { mismatches }) };
}
