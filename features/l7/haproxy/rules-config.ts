/** The parts of HAProxy's configuration that slots and sites have in common. */
import { SHARED } from '../process.ts';
import { bodyRules } from './answers-config.ts';
import { changeLookups } from './changes-config.ts';
import { RULER } from './combine.ts';
import { denialTexts, grpcDenials, httpDenials } from './denial-config.ts';
import { ACTION, MAX_LAYERS } from './maps.ts';
import { KEEP_ENDS } from './records.ts';

export const IS_ALLOWED = resultIs(ACTION.allow, ACTION.open);
export const IS_GRPC = '{ req.fhdr(content-type) -m beg application/grpc }';

/** HAProxy cuts a text at the size of its buffer, and a forbidden value could be in the rest. */
const IS_WHOLE = '{ var(txn.key) -m len lt 70000 }';
const TARGET = String.raw`(?:[a-z][a-z\d+.-]*+://(?:[^/?\x23\\@\n]*+@)?+)?+`;
const NAME = String.raw`(?<name>[^/?\x23\\@:\[\n]*+|\[[\w:.]++\])(?<port>:\d*+)?+`;
const HEADER = String.raw`[!\x23-\x27*+.^\x60|~\w-]++:[^\x00\r\n]*+\r\n`;
/**
 * For the key. HAProxy passes a target with bytes outside ASCII only if it parses laxly, and then no longer checks these:
 * a target with an authority has the same host, and each header is well-formed. A server could read others differently.
 */
const IS_VALID = String.raw`(?i)^.*+\n(?:[/*].*+\n.*+\n.*+|${TARGET}${NAME}(?:[/?].*+)?+\n.*+\n(?:\k<name>(?(<port>)\k<port>|:(?:80|443))?)?)\nx++\n(?:${HEADER})*+\r\n\z`;

/** A replaced process still takes the requests of connections that it has accepted within this time. */
export const YOUNG_MS = 2_000;
const IS_TOO_LATE = `{ stopping } !{ date(0,ms),sub(sess.accepted) 0:${YOUNG_MS} }`;

export const HTTP_FRONTEND = [
  'mode http',
  KEEP_ENDS,
  'tcp-request session set-var(sess.accepted) date(0,ms)',
  'timeout http-request 10m',
  'timeout http-keep-alive 2h',
  'option h1-case-adjust-bogus-client',
  'capture request header host len 255',
  'capture request header content-type len 16',
  // A replaced process has old rules. A client with HTTP/2 repeats the request on a new connection.
  `http-request set-log-level silent if ${IS_TOO_LATE}`,
  `http-request reject if ${IS_TOO_LATE}`,
];

export const HTTP_BACKEND = [
  'mode http',
  'option http-no-delay',
  'option h1-case-adjust-bogus-server',
  'source 0.0.0.0 usesrc clientip',
];

export function section(head: string, lines: readonly string[]): string {
  return [head, ...lines].join('\n  ');
}

export function resultIs(...actions: string[]): string {
  return `{ var(txn.result) -m beg ${actions.join(' ')} }`;
}

/** Each step puts its result before those of the earlier ones. */
export function steps(directive: string, map: string): [first: string, ...later: string[]] {
  const [set, lookUp] = [`${directive} set-var(txn.result)`, `map_regm(${SHARED}/${map},${ACTION.deny})`];
  const later = Array.from(
    { length: 2 * MAX_LAYERS - 1 },
    (_, at) =>
      `${set} str(${at + 2}),concat(,txn.key),${lookUp},concat(/,txn.result) if ${resultIs(ACTION.next)}`,
  );
  return [`${set} var(txn.key),${lookUp}`, ...later];
}

/** `id` is an expression for the number of the slot, or for the ID of a site's rules. */
export function keyRules(id: string): string[] {
  return [
    String.raw`http-request set-var-fmt(txn.key) "s%[${id}]\n%[url]\n%[method]\n%[req.fhdr(host)]\n${RULER}\n%[req.hdrs]"`,
    `http-request deny status 400 unless { var(txn.key) -m reg '${IS_VALID}' } { req.ver 1.1 2.0 1.0 } ${IS_WHOLE}`,
  ];
}

/**
 * Answers the requests that the map denies, except uploads: the section must send those to `DRAIN`. A
 * site's backend passes the names of the headers that it can change.
 */
export function decisionRules(map: string, changedNames?: readonly string[]): string[] {
  const [first, ...later] = steps('http-request', map);
  const isWebSocket = '{ req.fhdr(upgrade) -m str -i websocket } { req.fhdr_cnt(upgrade) eq 1 }';
  // in these protocols, a client could ask for another host
  const isFree = `${resultIs(ACTION.open)} !{ req.fhdr(upgrade) -m sub -i h2 http tls }`;
  const allowPlain = `http-request allow if ${IS_ALLOWED} !{ req.fhdr(upgrade) -m found }`;
  return [
    first,
    allowPlain,
    ...later,
    allowPlain,
    ...changeLookups(`${SHARED}/${map}`, changedNames),
    // After an upgrade nothing is checked or recorded. Without the header, the server continues with HTTP/1.1.
    `http-request del-header upgrade unless ${isFree} || ${isWebSocket}`,
    ...denialTexts(changedNames !== undefined),
    ...grpcDenials(`!${IS_ALLOWED} ${IS_GRPC}`),
    ...bodyRules(`!${IS_ALLOWED}`),
    ...httpDenials(`!${IS_ALLOWED}`),
  ];
}
