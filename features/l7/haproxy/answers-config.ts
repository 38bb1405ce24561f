/**
 * The parts of HAProxy's configuration for requests that get no answer, or an early one.
 *
 * If a server ends without an answer, HAProxy may assume that it has closed an idle connection. Then it logs nothing,
 * and closes in turn; a client with HTTP/2 gets REFUSED_STREAM, and repeats the request. Version 2
 * does so for all but the first request of HTTP/1, later ones only on a used connection to the server.
 */
import { SHARED } from '../process.ts';
import { explain, note } from './causes.ts';
import { isAtLeast } from './find.ts';

/** Name of a server and of the section behind it, which answers 403 and reads the rest of the request. */
export const DRAIN = 'drain';
export const IS_DRAINED = '{ var(txn.drained) -m found }';

/** A body of this size may not fit into the buffer. */
const LARGE = 32_768;

/** Time for an answer that must arrive whole. */
const WHOLE_MS = 10_000;
/** HAProxy's status if that time is over. */
const NOT_WHOLE = 504;
/** Streams of messages, whose clients expect a last one, or connect again at any end. */
const STREAM_TYPES = [
  'application/grpc',
  'application/connect+',
  'text/event-stream',
  'application/vnd.amazon.eventstream',
];

export function listenerSocket(listener: string): string {
  return `unix@${SHARED}/${listener}.sock`;
}

/** For a backend, before other rules: ends a request without an answer before HAProxy does, so that it is logged. */
export function unansweredRules(version: string): string[] {
  const isVersion2 = !isAtLeast(version, '3.0');
  const getsAnswer = isVersion2 ? '{ http_first_req }' : '{ var(sess.requests) -m int 1 }';
  return [
    ...(isVersion2 ? [] : ['http-request set-var(sess.requests) var(sess.requests,0),add(1)']),
    'tcp-response inspect-delay 24d',
    `tcp-response content accept if ${getsAnswer}`,
    'tcp-response content reject unless { status -m found }',
    ...(hidesCuts(version) ? wholeAnswerRules() : []),
  ];
}

/** Whether it ends a stream of HTTP/2 as if it were complete when the server ends within its answer. */
function hidesCuts(version: string): boolean {
  return !isAtLeast(version, '3.0.9') || version.startsWith('3.1');
}

/** Without a length, the client could not tell. So such an answer passes only if all of it is in the buffer. */
function wholeAnswerRules(): string[] {
  const isStream = `{ res.fhdr(content-type) -m beg -i ${STREAM_TYPES.join(' ')} }`;
  const isTunnel = '{ status 101 } || METH_CONNECT';
  return [
    `http-response allow if { fc_http_major eq 1 } || { res.fhdr(content-length) -m found } || ${isStream} || ${isTunnel}`,
    `http-response ${note('unframed')}`,
    `http-response wait-for-body time ${WHOLE_MS}`,
    `http-response deny status ${NOT_WHOLE} default-errorfiles unless { internal.htx.has_eom -m bool }`,
    'http-response unset-var(txn.cause)',
    explain('unframed', NOT_WHOLE),
  ];
}

/**
 * For requests that fit `condition`, before HAProxy answers them. It closes a connection or stream if it answers before
 * the end of the request, and clients that are still sending then report an error. So it waits for a small body, and
 * marks an upload for `DRAIN`.
 */
export function bodyRules(condition: string): string[] {
  const isSent = `${condition} !{ req.fhdr(expect) -m found }`;
  const mark = `http-request set-var(txn.drained) bool(1) if ${isSent} { method POST PUT PATCH }`;
  const wait = `http-request wait-for-body time 1s if ${isSent} !${IS_DRAINED}`;
  return [
    `${mark} { req.hdr_val(content-length) ge ${LARGE} }`,
    `${wait} { fc_http_major eq 1 }`,
    `${wait} { fc_http_major eq 2 } { req.fhdr(content-length) -m found }`,
    `${mark} { req.body_len ge ${LARGE} }`,
    // `DRAIN` takes only this method. If it changes the method itself, version 2 sometimes resets the upload.
    `http-request set-method POST if ${IS_DRAINED}`,
  ];
}

export const DRAIN_SERVER = [
  `use-server ${DRAIN} if ${IS_DRAINED}`,
  `server ${DRAIN} ${listenerSocket(DRAIN)} weight 0`,
];

/** Only the page of statistics discards a body. Without `stats admin`, it answers a POST with an empty redirect. */
export const DRAIN_RULES = [
  `bind ${listenerSocket(DRAIN)} mode 600`,
  'stats uri /',
  'http-request set-uri /',
  'http-after-response set-status 403 reason "Access denied"',
  'http-after-response del-header location',
];
