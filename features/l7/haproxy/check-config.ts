/**
 * The section of HAProxy's configuration that has the body of a request examined. Users' rules can depend on the
 * operations in a body, such as a GraphQL mutation or the branches of a git push, which HAProxy cannot parse. So this
 * section sends the body to the checker (features/l7/checker/checker.ts), through SPOE, HAProxy's filter for calling
 * external programs.
 *
 * Only the requests that need the checker come here, over a Unix socket (body-config.ts chooses them). The section adds
 * the checker's answer as a header, and sends the request back to an additional listener of its frontend, which decides
 * and logs as usual:
 *
 *     client ─► frontend ─► check ─► frontend again ─► server
 *
 * On the way, the PROXY protocol carries the addresses, the server name, and the slot at which the request first
 * arrived, which selects its rules.
 *
 * This detour is needed because the filter cannot be in the sections that connect to servers. HAProxy never ends or
 * logs a stream with a filter after a rule has rejected its response, and those sections do reject responses
 * (`unansweredRules` in answers-config.ts).
 */
import { CHECKER_FOLDER, SPOP_SOCKET } from '../checker/sockets.ts';
import { SHARED } from '../../../base/process/index.ts';
import { listenerSocket } from './answers-config.ts';
import {
  againSocket,
  ANSWERED,
  BODY,
  CHECK,
  FENCE,
  HEADERS,
  INTERNAL_SERVER_OPTIONS,
  RULED_OUT,
  WORDS,
} from './body-config.ts';
import { note } from './causes.ts';
import { isAtLeast } from './find.ts';
import { KEEP_ENDS, logFormat, RING } from './records.ts';
import { CAPTURES, section } from './rules-config.ts';

export const SPOE_FILE = 'checker.conf';
export const SPOE_TEXT = `[checker]
spoe-agent checker
  groups body
  option var-prefix checker
  timeout hello 10s
  timeout idle 10m
  timeout processing 10s
  use-backend checker
spoe-message body
  args purpose=var(txn.purpose) type=req.fhdr(content-type) types=req.fhdr_cnt(content-type)
  args encoding=req.fhdr(content-encoding) upgrade=req.fhdr(upgrade) query=query
  args encodings=req.fhdr_cnt(content-encoding) body=req.body length=req.body_len whole=internal.htx.has_eom
spoe-group body
  messages body
`;

/** The condition that the request is already denied, and its operations are only needed to report it. */
const IS_FOR_RECORD = '{ var(txn.purpose) -m str record }';
/**
 * The condition to wait for the body of such a request: it fits into the buffer, and the client is about to send it.
 */
const IS_BODY_COMING = '!{ req.fhdr(expect) -m found } !{ req.hdr_val(content-length) gt 61440 }';

interface Options {
  version: string;
  recordsValues: boolean;
  /** The option of `bind` that chooses the threads. */
  threads: string;
  /** The frontends from which requests come. */
  frontends: readonly string[];
}

export function checkSections(options: Options): string[] {
  // HAProxy has a mode for SPOP since 3.1.
  const reuse = isAtLeast(options.version, '3.1') ? ['mode spop', 'http-reuse always'] : ['mode tcp'];
  return [
    section('backend checker', [
      ...reuse,
      'no option abortonclose',
      `server checker unix@${SHARED}/${CHECKER_FOLDER}/${SPOP_SOCKET}`,
    ]),
    section(`listen ${CHECK}`, [
      `bind ${listenerSocket(CHECK)} mode 600 accept-proxy ${options.threads}`,
      'option http-no-delay',
      `filter spoe engine checker config ${SHARED}/${SPOE_FILE}`,
      ...logRules(options),
      ...askingRules(),
      ...serversOf(options.frontends),
    ]),
  ];
}

/**
 * Returns the log rules. The section logs only a request whose body times out; the frontend logs the others with their
 * verdict.
 */
function logRules({ recordsValues }: Options): string[] {
  return [
    `log ring@${RING} len 16384 format raw local0`,
    `log-format "${logFormat('http', recordsValues)}"`,
    'option http-ignore-probes',
    KEEP_ENDS,
    'tcp-request session set-var(sess.slot) fc_pp_unique_id',
    'tcp-request session set-var-fmt(sess.slot) %[fc_pp_unique_id]/%[fc_pp_authority,lower,url_enc] if { fc_pp_authority -m found }',
    ...CAPTURES,
    `http-request ${note('body')}`,
  ];
}

/** Returns the rules that wait for the body, send it to the checker, and put its answer into the headers for the return. */
function askingRules(): string[] {
  const wait = `http-request wait-for-body time 1s if ${IS_FOR_RECORD} ${IS_BODY_COMING}`;
  return [
    `http-request set-var(txn.purpose) req.fhdr(${HEADERS.check}),field(1,/)`,
    `http-request set-var(txn.frontend) req.fhdr(${HEADERS.check}),field(2,/)`,
    `http-request wait-for-body time 30s unless ${IS_FOR_RECORD}`,
    `${wait} { fc_http_major eq 1 }`,
    `${wait} { fc_http_major eq 2 } { req.fhdr(content-length) -m found }`,
    'http-request send-spoe-group checker body',
    `http-request set-header ${HEADERS.check} ${FENCE}%[var(${BODY})]${FENCE}`,
    `http-request set-header ${HEADERS.words} ${FENCE}%[var(${WORDS})]${FENCE}`,
    `http-request set-header ${HEADERS.not} ${FENCE}%[var(${RULED_OUT})]${FENCE}`,
    `http-request set-header ${HEADERS.answered} ${FENCE}%[var(${ANSWERED})]${FENCE}`,
    'http-request set-log-level silent',
  ];
}

/**
 * Returns the servers that lead back to the frontends. A request keeps its HTTP version, because its record and the
 * protocol to the server depend on it.
 */
function serversOf(frontends: readonly string[]): string[] {
  return [
    'unique-id-format %[fc_pp_unique_id]',
    'use-server %[var(txn.frontend)]-h2 if { fc_http_major eq 2 }',
    'use-server %[var(txn.frontend)] if TRUE',
    ...frontends.flatMap((name) => [
      `server ${name} ${againSocket(name)} ${INTERNAL_SERVER_OPTIONS}`,
      `server ${name}-h2 ${againSocket(name)} ${INTERNAL_SERVER_OPTIONS} proto h2`,
    ]),
  ];
}
