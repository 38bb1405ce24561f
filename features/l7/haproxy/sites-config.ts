/**
 * The part of HAProxy's configuration that ends and opens TLS.
 *
 * The frontend of a TLS slot looks up the site of a handshake, and hands the connection to a listener of the frontend
 * `sites`. That looks up the site again for each request; the site's backend has its rules. The frontend `terminating`
 * does the same without the hop; see terminating.ts.
 */
import { TERMINATING } from '../engine.ts';
import { HELLO_MS } from '../limits.ts';
import { SHARED } from '../process.ts';
import { DRAIN_SERVER, listenerSocket, unansweredRules } from './answers-config.ts';
import { failureAnswers, note, refuse } from './causes.ts';
import { changeRules, echoRules } from './changes-config.ts';
import { HANDSHAKE_FORMAT } from './handshake-record.ts';
import { logFormat, RING } from './records.ts';
import { decisionRules, HTTP_BACKEND, HTTP_FRONTEND, IS_GRPC, keyRules } from './rules-config.ts';
import { section, slotAddresses, slotLimits } from './rules-config.ts';
import {
  CLIENTS_MAP,
  DENIED,
  DRAINING,
  FIELD,
  NAMES_MAP,
  NO_SITE,
  ORIGINS_MAP,
  PATTERNS_MAP,
  PLAIN,
  REFUSED,
  RULE_MAPS,
} from './site-maps.ts';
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
 * Only a client that offers nothing else gets HTTP/2. With it, HAProxy moves 64 KiB for each round trip, fails requests
 * when a server sends GOAWAY, and in version 2 ends a broken answer as if it were complete.
 */
const TLS = 'alpn http/1.1,h2 ssl-min-ver TLSv1.2';
const IS_UNLISTED = '{ var(txn.unlisted) -m found }';
const HAS_SITE = '{ var(txn.site) -m found }';
const IS_REFUSED = `{ var(txn.site) -m str ${REFUSED} ${DENIED} }`;
const IS_DENIED = '{ var(txn.denied) -m found }';
const HAS_OWN_LINE = `{ var(sess.own) -m found } { fc_http_major eq 1 } !{ var(txn.origin) -m str ${PLAIN} }`;
const ORIGIN_OF_SLOT = `so_name,map_str(${SHARED}/${ORIGINS_MAP})`;
const WITHOUT_DOT = 'regsub("[.]$",)';
/** Host as a name for TLS. */
const SET_HOST = `http-request set-var(txn.host) 'req.fhdr(host),lower,regsub("[.]?(:[0-9]*)?$",)'`;
const HOST = String.raw`(?:[\w.-]++|\[[\w:.]++\])`;
/** For the key: the request has a host, and its target is a path or has the same host. */
const IS_ONE_HOST = String.raw`^.*+\n(?:[/*].*+\n.*+\n${HOST}|(?i)https?://(?<host>${HOST})(?::\d*+)?+(?:[/?].*+)?+\n.*+\n\k<host>)(?::\d*+)?+\n`;
const HAS_ONE_HOST = `{ var(txn.key) -m reg '${IS_ONE_HOST}' } { req.fhdr_cnt(host) eq 1 }`;

/** For the frontend of TLS slots. */
export const USE_SITE = `use_backend open if ${HAS_SITE}`;
/** For the frontend of HTTP slots. */
export const USE_ORIGIN = `use_backend origins if { ${ORIGIN_OF_SLOT} -m found }`;

function site(field: keyof typeof FIELD): string {
  return `var(txn.site),field(${FIELD[field]},/)`;
}

/** Sets the keys of both maps in variables of this scope. */
function siteKeys(directive: string, scope: string, slot: string): string[] {
  const name = `%[var(${scope}.bare)]`;
  return [
    `${directive} set-var-fmt(${scope}.exact) %[${slot}]/${name}/%[dst]`,
    String.raw`${directive} set-var-fmt(${scope}.pattern) "%[${slot}]\n${name}\n"`,
  ];
}

/** Returns the rule that looks up the exact name, and then that for patterns. */
function siteLookups(directive: string, scope: string): [exact: string, pattern: string] {
  return [
    `${directive} set-var(txn.site) var(${scope}.exact),map_str(${SHARED}/${NAMES_MAP})`,
    `${directive} set-var(txn.site,ifnotempty) var(${scope}.pattern),map_reg(${SHARED}/${PATTERNS_MAP}),ltrim(${NO_SITE}) unless ${HAS_SITE}`,
  ];
}

/**
 * Returns the rule that marks a connection which fits `condition`, unless its address is one of `unopenedAt`. The map
 * can change between two lookups, so the slot must be restricted both before and after that of the address.
 */
function markUnlisted(condition: string): string {
  const isListed = (key: string): string => `{ ${key},map_str(${SHARED}/${NAMES_MAP}) -m found }`;
  const isUnlisted = `${isListed('so_name')} !${isListed('so_name,concat(/,txn.address)')} ${isListed('so_name')}`;
  return `${CONTENT} set-var(txn.unlisted) bool(1) if ${condition} ${isUnlisted}`;
}

/** For the frontend of TLS slots: refuses a connection that fits `condition`, unless its address is one of `unopenedAt`. */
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

/** For the frontend of TLS slots, after `addressRules`, when it has the server name. */
export function openingRules(): string[] {
  const [exact, pattern] = siteLookups(CONTENT, 'txn');
  return [
    'unique-id-format %[so_name]',
    `${CONTENT} set-var(txn.bare) 'var(txn.name),${WITHOUT_DOT}'`,
    ...siteKeys(CONTENT, 'txn', 'so_name'),
    exact,
    markUnlisted(`!${HAS_SITE}`),
    // the change that has listed the address may also have given the name a site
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

export function siteSections(options: Options): string[] {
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
      // with two expressions, use-server overwrites its own buffer
      `${CONTENT} set-var-fmt(txn.busy) %[${site('listener')}]-busy%[${BUSY_HALF}] if ${IS_BUSY}`,
      'use-server %[var(txn.busy)] if { var(txn.busy) -m found }',
      `use-server %[${site('listener')}] if TRUE`,
      ...listeners.map(
        ({ name }) =>
          `server ${name} ${listenerSocket(name)} weight 0 send-proxy-v2 proxy-v2-options unique-id`,
      ),
    ]),
    section('frontend sites', [
      ...listeners.map(
        (each) => `bind ${listenerSocket(each.name)} mode 600 accept-proxy ${each.options} ${TLS}`,
      ),
      ...hopRules(options),
      ...requestRules(options),
    ]),
    section('frontend terminating', [...terminatingRules(options), ...requestRules(options)]),
    ...backends(options),
  ];
}

function backends({ tls, changedNames, version }: Options): string[] {
  const backend = (name: string, rules: string[], targets: string[] = []): string =>
    section(`backend ${name}`, [
      ...HTTP_BACKEND,
      ...echoRules(changedNames),
      ...unansweredRules(version),
      ...rules,
      ...changeRules(changedNames),
      ...failureAnswers(),
      ...targets,
      ...servers(tls),
    ]);
  const ofOrigins = [
    `http-request set-var(txn.origin) ${ORIGIN_OF_SLOT}`,
    ...refuse('hostless', 421, `unless ${HAS_ONE_HOST}`),
    SET_HOST,
  ];
  return [
    ...RULE_MAPS.map((map) => backend(map, decisionRules(map, { changedNames }), DRAIN_SERVER)),
    backend('origins', ofOrigins),
  ];
}

/** `slot` is an expression. */
function connectionRules({ recordsValues }: Options, slot: string): string[] {
  return [
    ...HTTP_FRONTEND,
    `log ring@${RING} len 16384 format raw local0`,
    `log-format "${logFormat('http', recordsValues, true)}"`,
    `error-log-format "${HANDSHAKE_FORMAT}"`,
    'option logasap',
    'max-session-srv-conns 16',
    `${SESSION} set-var(sess.bare) 'ssl_fc_sni,lower,url_enc,${WITHOUT_DOT}'`,
    ...siteKeys(SESSION, 'sess', slot),
    `${SESSION} set-var(sess.own) src,map_ip(${SHARED}/${CLIENTS_MAP})`,
  ];
}

/** The hop doubles the sockets of a connection, so it counts once more. */
function hopRules(options: Options): string[] {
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
    // the first probe makes the datapath reset a client without a hello, and the second ends its socket here
    `clitcpka-idle ${HELLO_MS}ms`,
    'clitcpka-intvl 2s',
    'clitcpka-cnt 55',
    ...slotLimits(options.limits),
    ...connectionRules(options, 'so_name'),
    `${SESSION} reject unless { var(sess.exact),map_str(${SHARED}/${NAMES_MAP}) -m found }`,
    `${SESSION} set-var(sess.slot) so_name`,
  ];
}

function requestRules({ limits }: Options): string[] {
  const isServerName = '{ var(txn.host),strcmp(sess.bare) eq 0 }';
  return [
    ...siteLookups('http-request', 'sess'),
    `http-request set-var(txn.site) var(sess.exact),concat(${DRAINING}),map_str(${SHARED}/${NAMES_MAP}) unless ${HAS_SITE}`,
    ...keyRules(site('rules')),
    ...refuse('site', 421, `if !${HAS_SITE} || ${IS_REFUSED}`),
    'http-request set-var(txn.host) req.fhdr(host)',
    `${SET_HOST} unless ${isServerName}`,
    ...refuse('host', 421, `unless ${isServerName} ${HAS_ONE_HOST} || !{ ssl_fc_has_sni } ${HAS_ONE_HOST}`),
    // each stream may need a connection to a server with HTTP/1
    'http-request track-sc2 src table streams if { fc_http_major eq 2 }',
    ...refuse('busy', 429, `if { sc2_conn_cur gt ${limits.client} }`),
    `http-request set-var(txn.origin) ${site('origin')}`,
    `http-request set-var(txn.origin) var(txn.origin),concat(,sess.own) if ${HAS_OWN_LINE}`,
    `use_backend %[${site('map')}]`,
  ];
}

/** Without `verifyhost`, no name would mean any. */
function secured({ authority, client }: Origin): string {
  const files = `ca-file ${SHARED}/${authority}${client === undefined ? '' : ` crt ${SHARED}/${client}`}`;
  return `0.0.0.0 ssl verify required ${files} sni var(txn.host) verifyhost none.invalid ssl-min-ver TLSv1.2`;
}

/** Returns the line for HTTP/1 that keeps its session, and so must serve only one identity; see server-sessions.ts. */
export function resumingServer(origin: Origin, suffix: string): { name: string; options: string } {
  return { name: `${origin.name}${suffix}-h1`, options: `${secured(origin)} alpn http/1.1 weight 0` };
}

/** With a weight of 0, a server gets only the requests that name it. */
function servers({ origins }: TlsSetup): string[] {
  const withTls = origins.flatMap((origin) => [
    `${origin.name} ${secured(origin)} no-ssl-reuse alpn h2,http/1.1`,
    `${origin.name}-h1 ${secured(origin)} no-ssl-reuse alpn http/1.1`,
  ]);
  const plain = [`${PLAIN} 0.0.0.0`, `${PLAIN}-h1 0.0.0.0`, `${PLAIN}-h2 0.0.0.0 proto h2`];
  return [
    `use-server ${PLAIN}-h2 if { var(txn.origin) -m str ${PLAIN} } { fc_http_major eq 2 } ${IS_GRPC}`,
    'use-server %[var(txn.origin)]-h1 if { fc_http_major eq 1 } || { req.fhdr(upgrade) -m found }',
    'use-server %[var(txn.origin)] if TRUE',
    ...[...plain, ...withTls].map((server) => `server ${server} weight 0`),
  ];
}
