/** The parts of HAProxy's configuration that slots and sites have in common. */
import { ENTITIES, LABEL_METHODS, SPELLINGS } from '../../../policy/index.ts';
import { FIRST_PORT } from '../engine.ts';
import { SHARED } from '../process.ts';
import { bodyRules, IS_DRAINED } from './answers-config.ts';
import { changeLookups } from './changes-config.ts';
import { RULER } from './combine.ts';
import { BEFORE_ENTRY } from './denials.ts';
import { queryRules } from './graphql.ts';
import { ACTION, MAX_LAYERS } from './maps.ts';
import { KEEP_ENDS } from './records.ts';

export const IS_ALLOWED = resultIs(ACTION.allow, ACTION.open);
export const IS_GRPC = '{ req.fhdr(content-type) -m beg application/grpc }';
const FIRST_LINE = 'Access denied';
const BY_EGRESS = `{ var(txn.result) -m beg ${ACTION.deny}de ${ACTION.suggest}de }`;
const HAS_REQUEST = '{ var(txn.denied) -m found }';
const HAS_ITEM = '{ var(txn.item) -m found }';
const MAX_PATH = 512;
/** Matches a host that an item can name: neither an entity nor an address, which would be another peer there. */
const DENIAL_NAME = String.raw`(?!(?:${ENTITIES.join('|')})\x20)(?![^\x20]{254})(?=[^\x20]*[a-z][\w-]*\x20)[a-z\d][\w-]*(?:\.[\w-]+)*`;
const DOTS = [SPELLINGS.parent, SPELLINGS.dot].map(({ regex }) => regex(String.raw`\z`)).join('|');
/**
 * Matches a path that an item can have. Only `.+()` need an escape in a pattern, and nothing in single quotes or in a
 * label.
 */
const PATH = String.raw`(?!.*(?:${DOTS}))/(?:[\w./~@:=&;!+()-]|%(?!00)[\da-fA-F]{2})*`;
/** Matches the text `METHOD HOST PATH` of a request that an item can allow. */
const FITS_ITEM = String.raw`^(?:${LABEL_METHODS.filter((method) => method !== 'CONNECT').join('|')})\x20${DENIAL_NAME}\x20(?!.{${MAX_PATH}})${PATH}\z`;
const REQUEST = 'weir: the egress rules of this container do not allow %[var(txn.denied)]';
const BY_ENTRY = `weir: %[var(txn.denied)] matches this entry of --deny or weir.egress-deny: %[var(txn.entry)]`;
const ITEM = "'%[var(txn.item)]'";
const ADVICE = [
  `To allow it, add this item to the label weir.egress: %[var(txn.item)]`,
  `  or start with: weir run --allow ${ITEM}`,
  `  or, on the host: weir allow CONTAINER ${ITEM}`,
];

/**
 * The condition that the key is complete. HAProxy cuts a text at the size of its buffer, and a forbidden value could be
 * in the rest.
 */
const IS_WHOLE = '{ var(txn.key) -m len lt 70000 }';
const TARGET = String.raw`(?:[a-z][a-z\d+.-]*+://(?:[^/?\x23\\@\n]*+@)?+)?+`;
const NAME = String.raw`(?<name>[^/?\x23\\@:\[\n]*+|\[[\w:.]++\])(?<port>:\d*+)?+`;
const HEADER = String.raw`[!\x23-\x27*+.^\x60|~\w-]++:[^\x00\r\n]*+\r\n`;
/**
 * Matches the key of a valid request. HAProxy passes a target with bytes outside ASCII only if it parses laxly, and
 * then no longer checks these: a target with an authority has the same host, and each header is well-formed. A server
 * could read others differently.
 */
const IS_VALID = String.raw`(?i)^.*+\n(?:[/*].*+\n.*+\n.*+|${TARGET}${NAME}(?:[/?].*+)?+\n.*+\n(?:\k<name>(?(<port>)\k<port>|:(?:80|443))?)?)\nx++\n(?:${HEADER})*+\r\n\z`;

/** The age up to which a replaced process still takes the requests of a connection that it has accepted. */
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

/** Linux sets v6only for ::1 anyway. Without the word, a new process would not recognize the socket of the old one. */
export function slotAddresses(listener: number, hasIpv6: boolean): string {
  const port = FIRST_PORT + listener;
  return `127.0.0.1:${port}${hasIpv6 ? `,[::1]:${port} v6only` : ''} transparent`;
}

/** For a frontend whose listeners are named after their slots. */
export function slotLimits({ client, slot }: Record<'slot' | 'client', number>): string[] {
  return [
    'tcp-request connection track-sc0 src table clients',
    `tcp-request connection reject if { sc0_conn_cur gt ${client} }`,
    'tcp-request connection track-sc1 so_name table slots',
    `tcp-request connection reject if { sc1_conn_cur gt ${slot} }`,
  ];
}

export function resultIs(...actions: string[]): string {
  return `{ var(txn.result) -m beg ${actions.join(' ')} }`;
}

/** Returns the lookups of a request's steps. Each puts its result before those of the earlier ones. */
export function steps(directive: string, map: string): [first: string, ...later: string[]] {
  const [set, lookUp] = [`${directive} set-var(txn.result)`, `map_regm(${SHARED}/${map},${ACTION.deny})`];
  const later = Array.from(
    { length: 2 * MAX_LAYERS - 1 },
    (_, at) =>
      `${set} str(${at + 2}),concat(,txn.key),${lookUp},concat(/,txn.result) if ${resultIs(ACTION.next)}`,
  );
  return [`${set} var(txn.key),${lookUp}`, ...later];
}

function setKey(id: string): string {
  return String.raw`http-request set-var-fmt(txn.key) "s%[${id}]\n%[url]\n%[method]\n%[req.fhdr(host)]\n${RULER}\n%[req.hdrs]"`;
}

/** Returns the rules that build a request's key. `id` is an expression for the ID of the rules of a slot or site. */
export function keyRules(id: string): string[] {
  return [
    setKey(id),
    `http-request deny status 400 unless { var(txn.key) -m reg '${IS_VALID}' } { req.ver 1.1 2.0 1.0 } ${IS_WHOLE}`,
  ];
}

/**
 * Answers the requests that the map denies, except uploads: the section must send those to `DRAIN`. A
 * slot's frontend passes its `id`, a site's backend the names of the headers that it can change.
 */
export function decisionRules(
  map: string,
  { id, changedNames }: { id?: string; changedNames?: readonly string[] },
): string[] {
  const [first, ...later] = steps('http-request', map);
  const isWebSocket = '{ req.fhdr(upgrade) -m str -i websocket } { req.fhdr_cnt(upgrade) eq 1 }';
  // in these protocols, a client could ask for another host
  const isFree = `${resultIs(ACTION.open)} !{ req.fhdr(upgrade) -m sub -i h2 http tls }`;
  const allowPlain = `http-request allow if ${IS_ALLOWED} !{ req.fhdr(upgrade) -m found }`;
  return [
    ...queryRules(`${SHARED}/${map}`, id === undefined ? [] : [setKey(id)]),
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

// The answers to denied requests. If the client's own rules deny a request, the answer names it, and the item of
// `weir.egress` that would allow it. The rules of a server stay hidden.

/**
 * Sets the texts for `grpcDenials` and `httpDenials`, in printable ASCII. An item with a request means HTTP inside TLS
 * on port 443, and plain HTTP on others, so there is none for the opposite.
 */
export function denialTexts(isInsideTls: boolean): string[] {
  const set = (name: string, expression: string): string =>
    `http-request set-var(txn.${name}) '${expression}' if ${BY_EGRESS}`;
  const shown = (length: number): string => `bytes(0,${length}),regsub("[^!-~]",?,g)`;
  const mayHelp = `{ var(txn.result) -m beg ${ACTION.suggest} } ${isInsideTls ? '' : '!'}{ dst_port 443 }`;
  const isWhole = String.raw`!{ url -m reg '\x23' }`;
  const format = (name: string, text: string, condition: string): string =>
    `http-request set-var-fmt(txn.${name}) "${text}" if ${condition}`;
  return [
    set('verb', `method,concat(),${shown(32)}`),
    set('peer', `req.fhdr(host),lower,regsub("[.]?(:[0-9]*)?$",),${shown(255)}`),
    set('path', String.raw`url,regsub("^[a-z]+://[^/?]*",,i),regsub("[?\\x23].*",),${shown(MAX_PATH)}`),
    `http-request set-var(txn.entry) var(txn.result),field(2,${BEFORE_ENTRY}),ub64dec if ${BY_EGRESS} { var(txn.result) -m sub ${BEFORE_ENTRY} }`,
    format('denied', '%[var(txn.verb)] %[var(txn.peer)]:%[dst_port]%[var(txn.path)]', BY_EGRESS),
    format('parts', '%[var(txn.verb)] %[var(txn.peer)] %[var(txn.path)]', `${mayHelp} ${isWhole}`),
    String.raw`http-request set-var(txn.path) 'var(txn.path),regsub("[.+()]","\\x5c\\0",g)' if ${HAS_REQUEST}`,
    format(
      'item',
      '%[var(txn.peer)]:%[dst_port] %[var(txn.verb)] %[var(txn.path)]',
      `{ var(txn.parts) -m reg '${FITS_ITEM}' }`,
    ),
  ];
}

/** Returns the answers to denied gRPC calls that fit `condition`. */
export function grpcDenials(condition: string): string[] {
  const answer = (message: string, further = ''): string =>
    `http-request return status 403 hdr grpc-status 7 hdr grpc-message "${message}" if ${condition} ${further}`;
  // a client decodes the escapes in this header
  const encoded = (name: string): string => `%[var(txn.${name}),regsub(%,%25,g)]`;
  const request = `${FIRST_LINE}. ${REQUEST.replace('%[var(txn.denied)]', encoded('denied'))}`;
  return [
    answer(`${request}. To allow it, add this item to the label weir.egress: ${encoded('item')}`, HAS_ITEM),
    answer(request, HAS_REQUEST),
    answer(FIRST_LINE),
  ];
}

/** Returns the answers to denied requests that fit `condition`, except uploads. */
export function httpDenials(condition: string): string[] {
  const answer = (body: string, further = ''): string =>
    `http-request return status 403 content-type text/plain ${body} if ${condition} !${IS_DRAINED} ${further}`;
  const explained = (lines: string[]): string =>
    String.raw`lf-string "${FIRST_LINE}\r\n${lines.join(String.raw`\r\n`)}\r\n" hdr x-content-type-options nosniff`;
  return [
    answer(explained([REQUEST, ...ADVICE]), HAS_ITEM),
    answer(explained([BY_ENTRY]), '{ var(txn.entry) -m found }'),
    answer(explained([REQUEST]), HAS_REQUEST),
    answer(String.raw`string "${FIRST_LINE}\r\n"`),
  ];
}
