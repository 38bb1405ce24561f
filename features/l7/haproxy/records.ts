/**
 * Turns HAProxy's log into the "records" that `weir observe` shows: one for each HTTP request or TLS connection, with
 * its verdict and the rule that gave it. `logFormat` tells HAProxy what to write, and `parseRecord` reads it back.
 * record-cache.ts spares most calls of it.
 *
 * A line has these fields, separated by tabs:
 * - the kind, `http` or `tls`, and the time;
 * - the slot. For a request inside intercepted TLS, `/SERVER-NAME` follows;
 * - the results of the request's "steps": HAProxy's lookups in the rules, one for each source of rules (maps.ts). A
 *   result such as `Aai2xx` has a letter for HAProxy, then the verdict (`a` allowed), the side (`i` ingress), and the
 *   rule's number, to which each `x` adds one: here rule 4;
 * - the cause of a failure that no rule has decided (causes.ts);
 * - the addresses and ports of client and server, and the elapsed time;
 * - the fields of its kind (`logFormat`).
 */
import type { Direction, HttpRequest } from '../../../policy/index.ts';
import { parseBodyText } from '../checker/body-text.ts';
import type { RequestRecord } from '../engine.ts';
import { HELLO_MS } from '../limits.ts';
import { describeRefusal, NOT_HTTP, pathWithoutValues } from '../record-text.ts';
import { BODY } from './body-config.ts';
import { CAUSE, withCause } from './causes.ts';
import { NOTES } from './changes-config.ts';
import { REFUSALS, TOKEN } from './changes.ts';
import type { HaproxyKind } from './maps.ts';

/** The name of HAProxy's log buffer in memory, which the agent reads through the control socket. */
export const RING = 'requests';
export const SENT_NOTHING = 'the client sent nothing';
/** The log fields for the client's address and port, and for those of the server. */
export const ENDS = ['%ci', '%cp', '%fi', '%fp'];
/**
 * The HAProxy rule that formats the addresses and ports once for each HTTP connection. Formatting them for each request
 * would take half the time of logging.
 */
export const KEEP_ENDS = String.raw`tcp-request session set-var-fmt(sess.ends) "%[src]\t%[src_port]\t%[dst]\t%[dst_port]"`;

type Decision = Pick<RequestRecord, 'verdict' | 'direction' | 'rule'>;
/** Returns the direction to report for a request that was refused before the rules were looked up. The slot may be NaN. */
export type DirectionOf = (slot: number, serverName?: string) => Direction;

const VERDICTS = { a: 'allowed', u: 'audited', d: 'denied' } as const;
const AUTHORITY = /^[a-z][a-z\d+.-]*:\/\/[^/?]*/i;

/**
 * Returns the format of a listener's log. Fields are separated by tabs, which HAProxy escapes in the text of requests.
 */
export function logFormat(kind: HaproxyKind, recordsValues: boolean, isIntercepted = false): string {
  const slot =
    kind === 'tls' ? '%[so_name]' : `%[var(sess.slot)]${isIntercepted ? '/%[var(sess.bare)]' : ''}`;
  const common = ['%[date(0,ms)]', slot, '%[var(txn.result)]', CAUSE];
  const tls = [...ENDS, '%Tt', '%ts', '%[var(txn.whole)]', '%[var(txn.name)]'];
  const values = recordsValues ? ['%HU', '%[var(txn.key),bytes(0,8192),base64]'] : ['%HU'];
  // The checker's answer starts with a space. It shares a field, because a replaced process may have the format without it.
  const notes = `${NOTES}%{-M}[var(${BODY})]`;
  const http = ['%[var(sess.ends)]', '%Ta', '%ST', '%HV', '%HM', '%hr', notes, ...values];
  return [kind, ...common, ...(kind === 'tls' ? tls : http)].join(String.raw`\t`);
}

/** Returns the time at which a line was written, or 0 if it has none. */
export function loggedAt(line: string): number {
  return Number(line.split('\t', 2)[1]) || 0;
}

/** Returns the record of a log line, or undefined if the line describes no request. */
export function parseRecord(line: string, directionOf: DirectionOf): RequestRecord | undefined {
  const fields = line.split('\t');
  const [kind, now, slotAndName = '', results = '', cause = ''] = fields;
  const [elapsed, rest] = [fields[9], fields.slice(10)];
  if (rest.length < 3) return undefined;
  const slash = slotAndName.indexOf('/');
  const elapsedMs = Math.max(0, Number(elapsed));
  const { verdict, direction, rule } = parseDecision(results) ?? {
    verdict: 'denied' as const,
    direction: directionOf(Number.parseInt(slotAndName, 10)),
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
  if (slash >= 0) record.serverName = decodeField(slotAndName.slice(slash + 1));
  const progress = { isDecided: results !== '-', elapsedMs };
  const detailed =
    kind === 'tls'
      ? withTlsDetails(record, rest, progress)
      : withChanges(withHttpDetails(record, rest, progress), rest[4]?.split(' ', 1)[0]);
  return cause === '-' ? detailed : withCause(detailed ?? record, cause, progress.isDecided);
}

/** Reads the fields `ENDS`. */
export function parseEnds([client = '', from, server = '', to]: string[]): Pick<
  RequestRecord,
  'client' | 'server'
> {
  return { client: { address: client, port: Number(from) }, server: { address: server, port: Number(to) } };
}

/** Parses the results of a request's steps, which are joined with `/`, the latest first. Returns the one that decides. */
function parseDecision(results: string): Decision | undefined {
  let decision: Decision | undefined;
  for (const result of results.split('/').toReversed()) {
    const [, letter, side, rule, offset = ''] = /^.([aud])([ei])(\d+)(x*)(?::[-\w]*)?$/.exec(result) ?? [];
    if (letter === undefined) return undefined;
    const verdict = VERDICTS[letter as keyof typeof VERDICTS];
    const step: Decision = {
      verdict,
      direction: side === 'e' ? 'egress' : 'ingress',
      rule: Number(rule) + offset.length,
    };
    if (decision === undefined || outweighs(step, decision)) decision = step;
  }
  return decision;
}

/**
 * Returns whether the record names a later step instead of an earlier one. A denial wins over an audit, and an audit
 * over an allowance. Among allowances, ingress wins over egress, and otherwise the first that has a rule.
 */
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

/** Adds the reason to the record of a TLS slot's connection. Returns undefined if the connection needs no record. */
function withTlsDetails(
  record: RequestRecord,
  [state = '', whole]: string[],
  { isDecided, elapsedMs }: Progress,
): RequestRecord | undefined {
  // Without a decision, the connection is not TLS, or has ended before its first byte.
  if (!isDecided)
    return state.startsWith('P') && elapsedMs >= HELLO_MS / 2
      ? { ...record, reason: SENT_NOTHING }
      : undefined;
  if (record.verdict !== 'allowed' && whole === '-')
    record.reason = 'the handshake does not start with a complete hello in one TLS record';
  return record;
}

/**
 * Reads the fields from the status on. `captured` is `{HOST|CONTENT-TYPE}`. `key` is a text with all headers of the
 * request, and is logged only if the settings ask for the values of headers and queries.
 */
function parseHttpRequest([
  ,
  ,
  method = '',
  captured = '',
  notes = '',
  target = '',
  key,
]: string[]): HttpRequest {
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
    ...(notes.includes(' ') && { body: parseBodyText(notes.slice(notes.indexOf(' '))) }),
  };
}

/** Returns the path and query of a request's target, which may be a whole URL. */
export function parsePath(target: string): string {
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

/** Returns a log field, or the empty text for `-`, which HAProxy writes for a missing value. */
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

type Changes = Partial<Pick<RequestRecord, 'verdict' | 'reason' | 'secrets' | 'mismatches' | 'endsStreams'>>;

/** Adds what the log says about a request's header changes to its record. `notes` is the logged value of `NOTES`. */
function withChanges(record: RequestRecord, notes = '-'): RequestRecord {
  return notes === '-' ? record : Object.assign(record, parseChanges(notes));
}

function parseChanges(notes: string): Changes {
  const namesOf = (letter: string): string[] => {
    const found = notes.split('/').filter((each) => each.startsWith(letter));
    return [...new Set(found.map((each) => Buffer.from(each.slice(1), 'hex').toString()))].toSorted();
  };
  if (namesOf(TOKEN.stream).length > 0) return { endsStreams: true };
  const [refusal] = namesOf(TOKEN.refusal);
  if (refusal !== undefined) return { verdict: 'denied', reason: REFUSALS[refusal as keyof typeof REFUSALS] };
  const [secrets, mismatches] = [namesOf(TOKEN.secret), namesOf(TOKEN.log)];
  return { ...(secrets.length > 0 && { secrets }), ...(mismatches.length > 0 && { mismatches }) };
}
