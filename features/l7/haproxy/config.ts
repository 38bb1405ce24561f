/**
 * Generates haproxy.cfg. weir's eBPF programs cannot read HTTP or TLS, so they redirect a connection with rules such as
 * `GET /public/.*` to HAProxy, which allows or denies each request. docs/design/haproxy.md explains the design, and
 * example/haproxy.cfg shows the result.
 *
 * Any change of this text needs a new HAProxy process, which closes idle connections. So the users' rules are not in
 * the text, but in maps: lookup tables that the agent changes in the running process. The configuration only builds a
 * text from each request, the "key", looks it up in a map of patterns (maps.ts), and acts on the result. Rules affect
 * the configuration only through the options `changedNames` and `tls`.
 *
 * Each listener is named after the number of its slot, which HAProxy's `so_name` returns. This file has the global
 * settings and the frontends of the slots; the other files named *-config.ts add the rest.
 */
import { SLOTS } from '../engine.ts';
import { connectionLimits, HELLO_MS, MAX_HEADERS } from '../limits.ts';
import { SHARED } from '../../../base/process/index.ts';
import { DRAIN, DRAIN_RULES, IS_DRAINED, listenerSocket, unansweredRules } from './answers-config.ts';
import { againRules, CHECK_SERVERS, IS_DETOUR } from './body-config.ts';
import { UNREAD } from './branch.ts';
import { note } from './causes.ts';
import { CHANGE_ROOM, changeRules } from './changes-config.ts';
import { checkSections } from './check-config.ts';
import { OFFSET_LINE } from './combine.ts';
import { isAtLeast } from './find.ts';
import { NAMES_MAP } from './interception-maps.ts';
import { IS_LOOPBACK, LOOPBACK, LOOPBACK_SERVERS, relayedListener } from './loopback-config.ts';
import { ACTION, type HaproxyKind, MAP_COUNTS, mapName, OTHER_PROTOCOL, SLOTS_MAP } from './maps.ts';
import { logFormat, RING } from './records.ts';
import { GETS_REFUSAL, REFUSAL, REFUSAL_SERVER } from './refusal-config.ts';
import { decisionRules, HTTP_BACKEND, HTTP_FRONTEND, IS_ALLOWED, keyRule } from './rules-config.ts';
import { REFUSE_INVALID, resultIs, section, slotAddresses, slotLimits, steps } from './rules-config.ts';
import {
  addressRules,
  interceptionRules,
  SITES,
  interceptionSections,
  USE_ORIGIN,
  USE_SITE,
} from './interception-config.ts';
import { threadSets } from './threads.ts';
import type { TlsSetup } from './tls-setup.ts';

/** The file name of the socket on which the agent sends commands to HAProxy. */
export const SOCKET = 'control.sock';
/** Time that a replaced process has for its requests, WebSockets and TLS connections. */
export const FINISH_MS = 86_400_000;

/** How much of a connection on a port of TLS is searched for a denied host, if it has another protocol. */
const FIRST_BYTES = 16_384;

/** The HAProxy converter that turns the number of a slot into the ID of its current rules, with which a key starts. */
const SLOT_RULES = `map_str(${SHARED}/${SLOTS_MAP})`;
const RULES_ID = `so_name,${SLOT_RULES}`;
/**
 * An unused section that makes `NAMES_MAP` the first map of the configuration, to shorten DNS lookups. A container gets
 * the DNS answer for a name whose TLS is intercepted only after the name is added to this map. For that command,
 * HAProxy searches all maps and conditions one by one, in the order of their first use.
 */
const NAMES_FIRST = section('backend names', [`acl first str(),map_str(${SHARED}/${NAMES_MAP}) -m found`]);

export interface ConfigOptions {
  /** HAProxy's version, such as 2.6.12. */
  version: string;
  hasIpv6: boolean;
  /** Whether the log contains the values of headers and queries. */
  recordsValues: boolean;
  /** The limit of open files. */
  maxFiles: number;
  threads: number;
  /** The names of the headers that HAProxy must be able to change. */
  changedNames: readonly string[];
  /** The certificates and TLS settings that the configuration must name for intercepted TLS. */
  tls: TlsSetup;
}

export function haproxyConfig(options: ConfigOptions): string {
  const frontends = (['http', 'tls'] as const).flatMap((kind) =>
    Array.from({ length: MAP_COUNTS[kind] }, (_, at) => frontend(kind, mapName(kind, at), options)),
  );
  const sites = interceptionSections({ ...options, limits: connectionLimits(options.maxFiles) });
  const check = checkSections({
    ...options,
    threads: threadSets(options.threads).usual,
    frontends: [SITES, ...Array.from({ length: MAP_COUNTS.http }, (_, at) => mapName('http', at))],
  });
  return [sharedSections(options), ...check, ...frontends, ...sites, ''].join('\n');
}

/**
 * Returns the global section, the defaults and the backends that all slots share. 24 days is the longest timeout that
 * HAProxy accepts.
 *
 * The backends `clients` and `slots` only hold the counters for connection limits. `tcp` relays TLS that is not
 * intercepted. `detour` leads to the check of request bodies (body-config.ts). `h1` and `h2` send allowed requests on,
 * and so does `patient`, for clients that close their sending side early. `server original 0.0.0.0` connects to the
 * address that the client had chosen, and `usesrc clientip` keeps the client's address as the source.
 */
function sharedSections(options: ConfigOptions): string {
  // Lax parsing accepts targets with non-ASCII bytes. `REFUSE_INVALID` restores the checks that it turns off.
  const lax = isAtLeast(options.version, '3.1') ? 'accept-unsafe-violations-in-http' : 'accept-invalid-http';
  // By default, these versions may yield between two rules, and `awaitThreads` would take such a request for finished.
  const unpaused = isAtLeast(options.version, '3.2') ? '\n  tune.max-rules-at-once 1000000' : '';
  // By default, each thread keeps only seven buffers of this size for reuse.
  const cache = isAtLeast(options.version, '3.0') ? '\n  tune.memory.hot-size 2097152' : '';
  const threads = threadSets(options.threads);
  return `global
  nbthread ${threads.total}${unpaused}
  noreuseport
  maxconn ${connectionLimits(options.maxFiles).all}
  hard-stop-after ${FINISH_MS}
  stats socket ${SHARED}/${SOCKET} mode 600 level admin expose-fd listeners ${threads.usual}
  stats timeout 24d
  tune.bufsize ${63 * 1024 + CHANGE_ROOM}${cache}
  tune.maxrewrite ${CHANGE_ROOM}
  tune.http.maxhdr ${MAX_HEADERS}
  tune.http.logurilen 2048
  tune.h2.max-concurrent-streams 1000
  tune.pattern.cache-size 0
  tune.ssl.cachesize 0
  h1-accept-payload-with-any-method
${HEADER_NAMES.map((name) => `  h1-case-adjust ${name.toLowerCase()} ${name}`).join('\n')}
ring ${RING}
  format raw
  maxlen 16384
  size 2097152
defaults
  timeout connect 30s
  timeout client 24d
  timeout server 24d
  retries 0
  http-reuse never
  mode http
  option abortonclose
  option ${lax}-request
  option ${lax}-response
  option tcpka
${['cli', 'srv'].map((end) => `  ${end}tcpka-idle 60s\n  ${end}tcpka-intvl 10s\n  ${end}tcpka-cnt 6`).join('\n')}
${NAMES_FIRST}
backend clients
  stick-table type ipv6 size 100k expire 2s store conn_cur,conn_rate(1s)
backend slots
  stick-table type integer size 2k expire 1s store conn_cur
backend tcp
  mode tcp
  no option abortonclose
  source 0.0.0.0 usesrc clientip
  server original 0.0.0.0
${section('backend detour', ['option http-no-delay', ...CHECK_SERVERS])}
${section(`backend ${REFUSAL}`, REFUSAL_SERVER)}
${section(`listen ${DRAIN}`, DRAIN_RULES)}
${httpBackend(LOOPBACK, options, LOOPBACK_SERVERS)}
${httpBackend('h1', options, ['server original 0.0.0.0 proto h1'])}
${httpBackend('h2', options, ['server original 0.0.0.0 proto h2'])}
${httpBackend('patient', options, ['no option abortonclose', 'server original 0.0.0.0 proto h1'])}`;
}

function httpBackend(name: string, { version, changedNames }: ConfigOptions, ownLines: string[]): string {
  return section(`backend ${name}`, [
    ...HTTP_BACKEND,
    ...unansweredRules(version),
    ...changeRules(changedNames),
    ...ownLines,
  ]);
}

/**
 * Returns the frontend for all slots whose rules are in the file `map`. The frontend has the same name as that file.
 */
function frontend(kind: HaproxyKind, map: string, options: ConfigOptions): string {
  const { first, count } = SLOTS[kind];
  const slots = Array.from({ length: count }, (_, at) => first + at).filter((n) => mapName(kind, n) === map);
  const { usual } = threadSets(options.threads);
  const lines = [
    ...slots.map((slot) => `bind ${slotAddresses(slot, options.hasIpv6)} name ${slot} ${usual}`),
    `log ring@${RING} len 16384 format raw local0`,
    `log-format "${logFormat(kind, options.recordsValues)}"`,
    'option logasap',
    ...slotLimits(connectionLimits(options.maxFiles)),
    ...(kind === 'http' ? httpRules(map, usual) : tlsRules(map)),
  ];
  return section(`frontend ${map}`, lines);
}

/** Returns the rules that decide on a plain HTTP request, and choose its backend. */
function httpRules(map: string, threads: string): string[] {
  return [
    ...HTTP_FRONTEND,
    'option http-ignore-probes',
    'tcp-request session set-var(sess.slot) so_name',
    `bind ${listenerSocket(relayedListener(map))} name relayed mode 600 accept-proxy ${threads}`,
    // A request from the agent, or from the check of its body, has its slot's number in the header of the PROXY protocol.
    'tcp-request session set-var(sess.slot) fc_pp_unique_id',
    ...againRules(map, threads),
    keyRule(`var(sess.slot),${SLOT_RULES}`),
    REFUSE_INVALID,
    ...decisionRules(map, { frontend: map }),
    `use_backend detour if ${IS_DETOUR}`,
    `use_backend ${REFUSAL} if ${GETS_REFUSAL}`,
    `use_backend ${DRAIN} if ${IS_DRAINED}`,
    `use_backend ${LOOPBACK} if ${IS_LOOPBACK}`,
    USE_ORIGIN,
    'use_backend h2 if { fc_http_major eq 2 }',
    // Scripts that use nc close their sending side, and still expect the response. For other clients, closing cancels the
    // request, which would otherwise stay open for as long as its server hangs.
    'use_backend patient if { req.ver 1.0 } !{ req.fhdr(user-agent) -m found }',
    'default_backend h1',
  ];
}

/**
 * Returns the rules that decide on a TLS handshake. A condition waits for the bytes that it needs, and is false if they
 * do not arrive in time.
 */
function tlsRules(map: string): string[] {
  const rule = 'tcp-request content';
  const bytes = (offset: number, length: number): string => `req.payload(${offset},${length}),hex`;
  // The hello must fit into one TLS record. HAProxy would read the header of a second record as part of the hello, and
  // could find a different name than the server does.
  const isOneRecord = `{ ${bytes(6, 3)},hex2i,add(4),sub(txn.length) eq 0 }`;
  const [noteOther, isOther] = [`${rule} ${note('protocol')}`, '{ var(txn.cause) -m found }'];
  return [
    'mode tcp',
    `tcp-request inspect-delay ${HELLO_MS}`,
    `${rule} reject unless { req.len gt 0 }`,
    // The connection is not TLS if it starts with neither a record type (0x14 to 0x18) nor an SSLv2 hello (first bit set,
    // third byte 1).
    `${noteOther} if { ${bytes(0, 1)},hex2i 0:19 25:127 }`,
    `${noteOther} if { ${bytes(0, 1)},hex2i ge 128 } { ${bytes(2, 1)},hex2i 0 2:255 }`,
    // The key of such a connection ends with its first bytes, which have the header Host if it is plain HTTP.
    `${rule} set-var(txn.first) req.payload(0,0),bytes(0,${FIRST_BYTES}) if ${isOther}`,
    String.raw`${rule} set-var(txn.result) ${RULES_ID},regsub(^,${OTHER_PROTOCOL}s),concat(\n,txn.first),map_regm(${SHARED}/${map}) if ${isOther}`,
    `${rule} reject if ${resultIs(ACTION.deny)}`,
    ...addressRules(isOther),
    `${rule} accept if ${isOther}`,
    // A handshake record has the type 0x16, and its length in the bytes 3 and 4. `txn.whole` means that all of it is
    // here.
    `${rule} set-var(txn.length) ${bytes(3, 2)},hex2i if { ${bytes(0, 1)} -m str 16 } { req.len ge 9 }`,
    `${rule} set-var(txn.whole) bool(1) if { var(txn.length) -m found } ${isOneRecord} { req.len,sub(txn.length) ge 5 }`,
    `${rule} set-var(txn.name) req.ssl_sni,lower,url_enc if { var(txn.whole) -m found }`,
    `${rule} set-var(txn.unread) str(${UNREAD}) unless { var(txn.whole) -m found }`,
    ...interceptionRules(),
    String.raw`${rule} set-var-fmt(txn.key) "s%[${RULES_ID}]\n%[var(txn.name)]\n%[var(txn.unread)]${OFFSET_LINE}"`,
    ...steps(rule, map),
    `${rule} reject unless ${IS_ALLOWED}`,
    USE_SITE,
    'default_backend tcp',
  ];
}

/**
 * HAProxy sends the names of headers in lower case, and cannot keep the sender's capitals. These headers get their
 * usual capitals back, for programs that compare names exactly.
 */
export const HEADER_NAMES = `
  Accept Accept-Encoding Accept-Language Accept-Ranges Allow Authorization Cache-Control Connection Content-Disposition
  Content-Encoding Content-Length Content-Range Content-Type Cookie Date ETag Expect Expires Host If-Match
  If-Modified-Since If-None-Match Keep-Alive Last-Modified Location Origin Range Referer Retry-After SOAPAction
  Sec-WebSocket-Accept Sec-WebSocket-Extensions Sec-WebSocket-Key Sec-WebSocket-Protocol Sec-WebSocket-Version Server
  Set-Cookie Transfer-Encoding Upgrade User-Agent Vary WWW-Authenticate X-Forwarded-For X-Forwarded-Host X-Forwarded-Proto
`
  .trim()
  .split(/\s+/);
