/**
 * The parts of HAProxy's configuration that correct three cases in which its own behaviour would mislead a container or
 * the user:
 *
 * - A server closes the connection without a response (`unansweredRules`). HAProxy may assume that the server has
 *   closed an idle connection. It then logs nothing, so `weir observe` would miss the request, and closes the client's
 *   connection too; a client with HTTP/2 gets REFUSED_STREAM, and repeats the request. HAProxy 2 does this for every
 *   HTTP/1 request except the first. Later versions do it only if the connection to the server has been used before.
 * - A server closes in the middle of a response (`wholeAnswerRules`). Some versions of HAProxy pass the truncated
 *   response to an HTTP/2 client as if it were complete.
 * - A request is denied while the client is still sending its body (`bodyRules`, `DRAIN`). The client would report a
 *   broken connection instead of the 403, so HAProxy must first read and discard the body.
 */
import { SHARED } from '../../../base/process/index.ts';
import { explain, note } from './causes.ts';
import { isAtLeast } from './find.ts';

/** Name of a server and of the section behind it, which answers 403 and reads the rest of the request. */
export const DRAIN = 'drain';
/** The condition that a request is a denied upload, which goes to `DRAIN`. */
export const IS_DRAINED = '{ var(txn.drained) -m found }';

/** A request body of this many bytes may not fit into HAProxy's buffer. */
const LARGE = 32_768;

/** The timeout for a response that must be buffered completely (see `wholeAnswerRules`). */
const WHOLE_MS = 10_000;
/** The status that HAProxy sends when `WHOLE_MS` has passed. */
const NOT_WHOLE = 504;
/** Content types of message streams. Their clients notice a cut stream: they expect a final message, or always reconnect. */
const STREAM_TYPES = [
  'application/grpc',
  'application/connect+',
  'text/event-stream',
  'application/vnd.amazon.eventstream',
];

/** Returns the address of a Unix socket over which one section of HAProxy passes connections to another. */
export function listenerSocket(listener: string): string {
  return `unix@${SHARED}/${listener}.sock`;
}

/**
 * Returns the rules that end a request without a response before HAProxy does so silently, so that the request is
 * logged. They go before the other rules of a backend.
 */
export function unansweredRules(version: string): string[] {
  const isVersion2 = !isAtLeast(version, '3.0');
  // For the first request of a connection, HAProxy sends an error itself, and logs it.
  const getsAnswer = isVersion2 ? '{ http_first_req }' : '{ var(sess.requests) -m int 1 }';
  return [
    ...(isVersion2 ? [] : ['http-request set-var(sess.requests) var(sess.requests,0),add(1)']),
    'tcp-response inspect-delay 24d',
    `tcp-response content reject unless { status -m found } || ${getsAnswer}`,
    ...(hidesTruncation(version) ? wholeAnswerRules() : []),
  ];
}

/** Returns whether this version ends an HTTP/2 stream as if it were complete when the server closes in mid-response. */
function hidesTruncation(version: string): boolean {
  return !isAtLeast(version, '3.0.9') || version.startsWith('3.1');
}

/**
 * Returns the rules for versions that hide a truncated response. Without Content-Length, an HTTP/2 client could not
 * detect the truncation, so such a response passes only if all of it is in the buffer.
 */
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
 * Returns the rules that deal with the body of a request that fits `condition`, before HAProxy itself responds to it.
 * If HAProxy responds before the end of the request, it closes the connection or stream, and a client that is still
 * sending reports an error. So these rules wait for a small body, and mark a large upload for `DRAIN`.
 */
export function bodyRules(condition: string): string[] {
  // A client that sends `Expect` waits for the response before it sends its body.
  const isSent = `${condition} !{ req.fhdr(expect) -m found }`;
  const mark = `http-request set-var(txn.drained) bool(1) if ${isSent} { method POST PUT PATCH }`;
  const wait = `http-request wait-for-body time 1s if ${isSent} !${IS_DRAINED}`;
  return [
    `${mark} { req.hdr_val(content-length) ge ${LARGE} }`,
    `${wait} { fc_http_major eq 1 }`,
    `${wait} { fc_http_major eq 2 } { req.fhdr(content-length) -m found }`,
    `${mark} { req.body_len ge ${LARGE} }`,
    // `DRAIN` accepts only POST. If that section changes the method itself, HAProxy 2 sometimes resets the upload.
    `http-request set-method POST if ${IS_DRAINED}`,
  ];
}

/** The lines that a backend needs to send denied uploads to `DRAIN`. */
export const DRAIN_SERVER = [
  `use-server ${DRAIN} if ${IS_DRAINED}`,
  `server ${DRAIN} ${listenerSocket(DRAIN)} weight 0`,
];

/**
 * The rules of the section `DRAIN`. It uses HAProxy's statistics page, because only that discards a request body.
 * Without `stats admin`, the page answers a POST with an empty redirect, which the last two rules turn into a 403.
 */
export const DRAIN_RULES = [
  `bind ${listenerSocket(DRAIN)} mode 600`,
  'stats uri /',
  'http-request set-uri /',
  'http-after-response set-status 403 reason "Access denied"',
  'http-after-response del-header location',
];
