/**
 * The parts of HAProxy's configuration for requests that get no answer, or an early one.
 *
 * If a server ends without an answer, HAProxy may assume that it has closed an idle connection. Then it logs nothing,
 * and closes in turn; a client with HTTP/2 gets REFUSED_STREAM, and repeats the request. Version 2
 * does so for all but the first request of HTTP/1, later ones only on a used connection to the server.
 */
import { SHARED } from '../process.ts';
import { isAtLeast } from './find.ts';

/** Name of a server and of the section behind it, which answers 403 and reads the rest of the request. */
export const DRAIN = 'drain';
export const IS_DRAINED = '{ var(txn.drained) -m found }';

/** A body of this size may not fit into the buffer. */
const LARGE = 32_768;

export function socketOf(listener: string): string {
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
  `server ${DRAIN} ${socketOf(DRAIN)} weight 0`,
];

/** Only the page of statistics discards a body. Without `stats admin`, it answers a POST with an empty redirect. */
export const DRAIN_RULES = [
  `bind ${socketOf(DRAIN)} mode 600`,
  'stats uri /',
  'http-request set-uri /',
  'http-after-response set-status 403 reason "Access denied"',
  'http-after-response del-header location',
];
