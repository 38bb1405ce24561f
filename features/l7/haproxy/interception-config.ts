/**
 * The part of HAProxy's configuration that intercepts TLS. To apply a rule such as `api.example.com:443 GET /v1/.*`, or
 * to add a secret to a request, the proxy must decrypt HTTPS. So it terminates the client's TLS, applies the HTTP rules
 * and secrets, and opens a new TLS connection to the server.
 *
 * - A "site" is a group of intercepted server names with the same HTTP rules.
 * - An "origin" is a set of TLS settings towards servers: the trusted CAs, and possibly a client certificate.
 *
 * A listener terminates TLS either for all its connections or for none, but one slot intercepts some names and passes
 * others through. So the slot's frontend only reads the client's hello. It looks up slot, server name and destination
 * address in `names.map`, then slot and name in `patterns.map`. The value describes the name's site: the map with its
 * HTTP rules, the ID of these rules, its origin, and the internal listener that has the name's certificate. The backend
 * `open` passes such a connection over a Unix socket to that listener, in the frontend `sites`. That frontend looks up
 * the site again for each request, so changed rules also apply to open connections. The frontend `terminating` does the
 * same without the internal connection, for slots that pass nothing through; see terminating.ts.
 *
 * For example, example/names.map has this line, with its digests shortened here:
 *
 *     513/api.example.com/192.0.2.1 site2.map/fa12…/cabf…/list0
 *
 * A handshake for api.example.com to 192.0.2.1 in slot 513 thus ends at the listener `list0`. The backend `site2.map`
 * checks its requests with the rules `fa12…`, and sends them through the `server` lines of the origin `cabf…`. The same
 * name at an address to which it has not resolved is refused.
 */
import { TERMINATING } from '../engine.ts';
import { HELLO_MS } from '../limits.ts';
import { SHARED } from '../../../base/process/index.ts';
import { DRAIN_SERVER, listenerSocket, unansweredRules } from './answers-config.ts';
import { againRules, CHECK_SERVERS, LOG_ONCE } from './body-config.ts';
import { failureAnswers, note, refuse } from './causes.ts';
import { changeRules, echoRules } from './changes-config.ts';
import { credentialRules } from './credentials-config.ts';
import { HANDSHAKE_FORMAT } from './handshake-record.ts';
import { logFormat, RING } from './records.ts';
import { REFUSAL_SERVER } from './refusal-config.ts';
import { decisionRules, HTTP_BACKEND, HTTP_FRONTEND, IS_GRPC, IS_USUAL, keyRule } from './rules-config.ts';
import { REFUSE_INVALID, section, slotAddresses, slotLimits } from './rules-config.ts';
import {
  CLIENTS_MAP,
  DENIED,
  DRAINING,
  NAMES_MAP,
  NO_SITE,
  ORIGINS_MAP,
  PATTERNS_MAP,
  PLAIN,
  REFUSED,
  RULE_MAPS,
  siteField,
} from './interception-maps.ts';
import { slotListName, TERMINATING_SLOTS } from './terminating.ts';
import { BUSY_HALF, IS_BUSY, threadSets } from './threads.ts';
import { listName, type TlsSetup } from './tls-setup.ts';

interface Options {
  version: string;
  hasIpv6: boolean;
  threads: number;
  recordsValues: boolean;
  changedNames: readonly string[];
  tls: TlsSetup;
  limits: Record<'slot' | 'client', number>;
}

type Origin = TlsSetup['origins'][number];

const CONTENT = 'tcp-request content';
const SESSION = 'tcp-request session';
/**
 * The TLS options towards clients. Only a client that offers nothing else gets HTTP/2. With it, HAProxy moves 64 KiB
 * for each round trip, fails requests when a server sends GOAWAY, and in version 2 ends a broken response as if it were
 * complete.
 */
const TLS = 'alpn http/1.1,h2 ssl-min-ver TLSv1.2';
/** The condition that a connection goes to an address which the slot allows only with interception, or not at all. */
const IS_UNLISTED = '{ var(txn.unlisted) -m found }';
const HAS_SITE = '{ var(txn.site) -m found }';
const IS_REFUSED = `{ var(txn.site) -m str ${REFUSED} ${DENIED} }`;
const IS_DENIED = '{ var(txn.denied) -m found }';
/**
 * The condition that a request uses a `server` line that is reserved for its client's identity. Only such a line
 * resumes TLS sessions (server-sessions.ts).
 */
const HAS_OWN_LINE = `{ var(sess.own) -m found } { fc_http_major eq 1 } !{ var(txn.origin) -m str ${PLAIN} }`;
const ORIGIN_OF_SLOT = `var(sess.slot),map_str(${SHARED}/${ORIGINS_MAP})`;
const WITHOUT_DOT = 'regsub("[.]$",)';
/** The rule that derives the TLS server name from the Host header: in lower case, without port and final dot. */
const SET_HOST = `http-request set-var(txn.host) 'req.fhdr(host),lower,regsub("[.]?(:[0-9]*)?$",)'`;
const HOST = String.raw`(?:[\w.-]++|\[[\w:.]++\])`;
/**
 * Matches a request that has a Host header, and whose target is a path or has the same host. It is applied to the
 * request's key: the text with its target, method, host and headers (`keyRule`).
 */
const IS_ONE_HOST = String.raw`^.*+\n(?:[/*].*+\n.*+\n${HOST}|(?i)https?://(?<host>${HOST})(?::\d*+)?+(?:[/?].*+)?+\n.*+\n\k<host>)(?::\d*+)?+\n`;
const HAS_ONE_HOST = `{ var(txn.key) -m reg '${IS_ONE_HOST}' } { req.fhdr_cnt(host) eq 1 }`;

/** The name of the frontend with the internal listeners. Requests of `terminating` also return to it from the checker. */
export const SITES = 'sites';
/** The rule with which the frontend of TLS slots passes an intercepted connection to the internal listeners. */
export const USE_SITE = `use_backend open if ${HAS_SITE}`;
/** The rule with which the frontend of HTTP slots sends requests to their server in TLS, if the slot has an origin. */
export const USE_ORIGIN = `use_backend origins if { ${ORIGIN_OF_SLOT} -m found }`;

/**
 * Returns the rules that store the keys for `NAMES_MAP` and `PATTERNS_MAP` in variables of this scope. The variable
 * `bare` has the server name without a final dot.
 */
function siteKeys(directive: string, scope: string, slot: string): string[] {
  const name = `%[var(${scope}.bare)]`;
  return [
    `${directive} set-var-fmt(${scope}.exact) %[${slot}]/${name}/%[dst]`,
    String.raw`${directive} set-var-fmt(${scope}.pattern) "%[${slot}]\n${name}\n"`,
  ];
}

/** Returns the two rules that look up the site: by the exact name, and otherwise by pattern. */
function siteLookups(directive: string, scope: string): [exact: string, pattern: string] {
  return [
    `${directive} set-var(txn.site) var(${scope}.exact),map_str(${SHARED}/${NAMES_MAP})`,
    `${directive} set-var(txn.site,ifnotempty) var(${scope}.pattern),map_reg(${SHARED}/${PATTERNS_MAP}),ltrim(${NO_SITE}) unless ${HAS_SITE}`,
  ];
}

/**
 * Returns the rule that sets `IS_UNLISTED` for a connection which fits `condition`. A slot can have a list of the only
 * addresses that it may reach without interception (`Slot.passthroughTo`), and the rule marks connections to other
 * addresses. The map can change between two lookups, so the rule checks that the slot has such a list both before and
 * after it looks up the address.
 */
function markUnlisted(condition: string): string {
  const isListed = (key: string): string => `{ ${key},map_str(${SHARED}/${NAMES_MAP}) -m found }`;
  const isUnlisted = `${isListed('so_name')} !${isListed('so_name,concat(/,txn.address)')} ${isListed('so_name')}`;
  return `${CONTENT} set-var(txn.unlisted) bool(1) if ${condition} ${isUnlisted}`;
}

/**
 * Returns the rules that refuse a connection which fits `condition`, if the slot may not reach its address without
 * interception (see `markUnlisted`).
 */
export function addressRules(condition: string): string[] {
  return [
    `${CONTENT} set-var-fmt(txn.address) %[dst]`,
    markUnlisted(condition),
    ...rejection('address', IS_UNLISTED),
  ];
}

function rejection(cause: Parameters<typeof note>[0], condition: string): string[] {
  return [`${CONTENT} ${note(cause)} if ${condition}`, `${CONTENT} reject if ${condition}`];
}

/**
 * Returns the rules that accept a handshake for interception if its name has a site, or refuse it if its name or
 * address is not allowed. They go in the frontend of TLS slots, after `addressRules` and once the server name is known.
 */
export function interceptionRules(): string[] {
  const [exact, pattern] = siteLookups(CONTENT, 'txn');
  return [
    'unique-id-format %[so_name]',
    `${CONTENT} set-var(txn.bare) 'var(txn.name),${WITHOUT_DOT}'`,
    ...siteKeys(CONTENT, 'txn', 'so_name'),
    exact,
    markUnlisted(`!${HAS_SITE}`),
    // Look again: a map update between the lookups may have both listed the address and given the name a site.
    `${exact} unless ${HAS_SITE}`,
    pattern,
    `${CONTENT} set-var(txn.denied) bool(1) if { var(txn.site) -m str ${DENIED} }`,
    `${CONTENT} unset-var(txn.site) if ${IS_DENIED}`,
    ...rejection('site', IS_REFUSED),
    ...rejection('address', `${IS_UNLISTED} !${IS_DENIED}`),
    `${CONTENT} set-log-level silent if ${HAS_SITE}`,
    `${CONTENT} accept if ${HAS_SITE}`,
  ];
}

/**
 * Returns the sections for intercepted TLS. Each crt-list (HAProxy's list of certificates by server name), and each
 * certificate for a name pattern, has three internal listeners: one for most clients, and two for the clients that open
 * very many connections (threads.ts).
 */
export function interceptionSections(options: Options): string[] {
  const { tls } = options;
  const lists = Array.from({ length: tls.lists }, (_, at) => listName(at));
  const { usual, busy } = threadSets(options.threads);
  const listeners = [
    ...lists.map((name) => ({ name, certificates: `strict-sni crt-list ${SHARED}/${name}` })),
    ...tls.certificates.map((name) => ({ name, certificates: `crt ${SHARED}/${name}` })),
  ].flatMap(({ name, certificates }) => [
    { name, options: `${usual} ssl ${certificates}` },
    ...busy.map((threads, at) => ({ name: `${name}-busy${at}`, options: `${threads} ssl ${certificates}` })),
  ]);
  return [
    section('backend streams', ['stick-table type ipv6 size 100k expire 1s store conn_cur']),
    section('backend open', [
      'mode tcp',
      'no option abortonclose',
      // The name is built in a variable, because with two expressions `use-server` overwrites its own buffer.
      `${CONTENT} set-var-fmt(txn.busy) %[${siteField('listener')}]-busy%[${BUSY_HALF}] if ${IS_BUSY}`,
      'use-server %[var(txn.busy)] if { var(txn.busy) -m found }',
      `use-server %[${siteField('listener')}] if TRUE`,
      ...listeners.map(
        ({ name }) =>
          `server ${name} ${listenerSocket(name)} weight 0 send-proxy-v2 proxy-v2-options unique-id`,
      ),
    ]),
    section(`frontend ${SITES}`, [
      ...listeners.map(
        (each) => `bind ${listenerSocket(each.name)} mode 600 accept-proxy ${each.options} ${TLS}`,
      ),
      ...internalListenerRules(options),
      ...againRules(SITES, usual),
      ...requestRules(options),
    ]),
    section('frontend terminating', [...terminatingRules(options), ...requestRules(options)]),
    ...backends(options),
  ];
}

/** Returns a backend for each map of rules, and the backend `origins`, which sends plain HTTP requests on in TLS. */
function backends({ tls, changedNames, version }: Options): string[] {
  const backend = (name: string, rules: string[], targets: string[] = []): string =>
    section(`backend ${name}`, [
      ...HTTP_BACKEND,
      LOG_ONCE,
      ...echoRules(changedNames),
      ...unansweredRules(version),
      ...rules,
      ...changeRules(changedNames),
      ...failureAnswers(),
      ...targets,
      ...servers(tls),
    ]);
  const originRules = [
    `http-request set-var(txn.origin) ${ORIGIN_OF_SLOT}`,
    ...refuse('hostless', 421, `unless ${HAS_ONE_HOST}`),
    SET_HOST,
  ];
  return [
    ...RULE_MAPS.map((map) =>
      backend(
        map,
        [...decisionRules(map, { frontend: SITES, changedNames }), ...credentialRules()],
        [...CHECK_SERVERS, ...DRAIN_SERVER, ...REFUSAL_SERVER],
      ),
    ),
    backend('origins', originRules),
  ];
}

/** Returns the lines that both frontends for intercepted TLS start with. `slot` is an expression for the slot's number. */
function connectionRules({ recordsValues }: Options, slot: string): string[] {
  return [
    ...HTTP_FRONTEND,
    `log ring@${RING} len 16384 format raw local0`,
    `log-format "${logFormat('http', recordsValues, true)}"`,
    `error-log-format "${HANDSHAKE_FORMAT}"`,
    'option logasap',
    'max-session-srv-conns 16',
    // A request that comes back from the checker has its server name in the header of the PROXY protocol.
    ...['ssl_fc_sni', 'fc_pp_authority'].map(
      (name) => `${SESSION} set-var(sess.bare) '${name},lower,url_enc,${WITHOUT_DOT}'`,
    ),
    ...siteKeys(SESSION, 'sess', slot),
    `${SESSION} set-var(sess.own) src,map_ip(${SHARED}/${CLIENTS_MAP})`,
  ];
}

/**
 * Returns the connection rules of the frontend `sites`. The internal connection doubles the sockets that a client uses,
 * so it counts against the limits a second time.
 */
function internalListenerRules(options: Options): string[] {
  const { client, slot } = options.limits;
  return [
    ...connectionRules(options, 'fc_pp_unique_id'),
    `${SESSION} track-sc0 src table clients`,
    `${SESSION} track-sc1 fc_pp_unique_id table slots`,
    `${SESSION} reject if { sc0_conn_cur gt ${client} } || { sc1_conn_cur gt ${slot} }`,
    `${SESSION} set-var(sess.slot) fc_pp_unique_id`,
  ];
}

function terminatingRules(options: Options): string[] {
  const { usual } = threadSets(options.threads);
  const bind = (slot: number): string =>
    `bind ${slotAddresses(slot + TERMINATING.offset, options.hasIpv6)} name ${slot} ${usual} ssl strict-sni crt-list ${SHARED}/${slotListName(slot)} ${TLS}`;
  return [
    ...TERMINATING_SLOTS.map(bind),
    // These timers end a client that sends no hello. The datapath resets it when it answers the first keep-alive probe,
    // and the second probe ends HAProxy's socket.
    `clitcpka-idle ${HELLO_MS}ms`,
    'clitcpka-intvl 2s',
    'clitcpka-cnt 55',
    ...slotLimits(options.limits),
    ...connectionRules(options, 'so_name'),
    `${SESSION} reject unless { var(sess.exact),map_str(${SHARED}/${NAMES_MAP}) -m found }`,
    `${SESSION} set-var(sess.slot) so_name`,
  ];
}

/** Returns the rules that find a request's site, check that its host is the server name, and choose its backend. */
function requestRules({ limits }: Options): string[] {
  const isServerName = '{ var(txn.host),strcmp(sess.bare) eq 0 }';
  return [
    ...siteLookups('http-request', 'sess'),
    `http-request set-var(txn.site) var(sess.exact),concat(${DRAINING}),map_str(${SHARED}/${NAMES_MAP}) unless ${HAS_SITE}`,
    keyRule(siteField('rules')),
    'http-request set-var(txn.host) req.fhdr(host)',
    // Fast path: the remaining rules would change nothing for a request with these conditions, and each takes time.
    `http-request set-var(txn.origin) ${siteField('origin')},concat(,sess.own)`,
    `http-request allow if ${isServerName} ${IS_USUAL} !{ var(txn.origin) -m beg ${PLAIN} }`,
    REFUSE_INVALID,
    ...refuse('site', 421, `if !${HAS_SITE} || ${IS_REFUSED}`),
    `${SET_HOST} unless ${isServerName}`,
    ...refuse('host', 421, `unless ${isServerName} ${HAS_ONE_HOST} || !{ ssl_fc_has_sni } ${HAS_ONE_HOST}`),
    // HTTP/2 streams are limited like connections, because each may need its own connection to an HTTP/1 server.
    'http-request track-sc2 src table streams if { fc_http_major eq 2 }',
    ...refuse('busy', 429, `if { sc2_conn_cur gt ${limits.client} }`),
    `http-request set-var(txn.origin) ${siteField('origin')}`,
    `http-request set-var(txn.origin) var(txn.origin),concat(,sess.own) if ${HAS_OWN_LINE}`,
    `use_backend %[${siteField('map')}]`,
  ];
}

/**
 * Returns the options for TLS to a server. Without `verifyhost`, a request with no name would accept a certificate for
 * any name.
 */
function secured({ authority, client }: Origin): string {
  const files = `ca-file ${SHARED}/${authority}${client === undefined ? '' : ` crt ${SHARED}/${client}`}`;
  return `0.0.0.0 ssl verify required ${files} sni var(txn.host) verifyhost none.invalid ssl-min-ver TLSv1.2`;
}

/**
 * Returns an HTTP/1 `server` line that resumes its TLS session. Containers of different identities must not share a
 * session, so `suffix` makes the line's name unique to one identity; see server-sessions.ts.
 */
export function resumingServer(origin: Origin, suffix: string): { name: string; options: string } {
  return { name: `${origin.name}${suffix}-h1`, options: `${secured(origin)} alpn http/1.1 weight 0` };
}

/**
 * Returns the `server` lines of a backend. Their weight is 0, so each gets only the requests that `use-server` sends to
 * it.
 */
function servers({ origins }: TlsSetup): string[] {
  const withTls = origins.flatMap((origin) => [
    `${origin.name} ${secured(origin)} no-ssl-reuse alpn h2,http/1.1`,
    `${origin.name}-h1 ${secured(origin)} no-ssl-reuse alpn http/1.1`,
  ]);
  const plain = [`${PLAIN} 0.0.0.0`, `${PLAIN}-h1 0.0.0.0`, `${PLAIN}-h2 0.0.0.0 proto h2`];
  return [
    'use-server %[var(txn.origin)]-h1 if { fc_http_major eq 1 }',
    `use-server ${PLAIN}-h2 if { var(txn.origin) -m str ${PLAIN} } ${IS_GRPC}`,
    'use-server %[var(txn.origin)]-h1 if { req.fhdr(upgrade) -m found }',
    'use-server %[var(txn.origin)] if TRUE',
    ...[...plain, ...withTls].map((server) => `server ${server} weight 0`),
  ];
}
