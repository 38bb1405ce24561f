/**
 * The part of HAProxy's configuration for rules on what the body of a request does. For example, a user allows a
 * container to comment on GitHub's pull requests, but not to merge them: both are `POST /graphql`, and only the
 * operation in the body differs.
 *
 * HAProxy cannot parse a git push or a GraphQL document, so the checker lists the operations in the body. A map lookup
 * first tells whether a rule on operations fits a request. Only then does the request take the "detour": it goes to the
 * section of check-config.ts, which asks the checker, and then returns to its frontend. On the detour it waits for its
 * body, up to the size of HAProxy's buffer; the rest of a push is never held back.
 *
 * HAProxy decides by matching patterns against the request's "key", a text with its target, method, host and headers.
 * When the request returns, the checker's answer becomes the last line of the key. No client can forge that line,
 * because `(body)` is not a valid header name. For `gh pr comment`, it is:
 *
 *     (body) graphql mutation:addComment
 *
 * `hasOnly` and `hasNone` build the patterns that test this line. The line before it, such as `(not) mcp`, has the
 * kinds of body that the checker has ruled out (`isRuledOut`).
 */
import { literalToPcre, type Operations, REPOSITORY_API, STREAM_TYPES } from '../../../policy/index.ts';
import { operationToken, PROBLEM } from '../checker/body-text.ts';
import { listenerSocket } from './answers-config.ts';

/**
 * The key prefix for the lookup that tells whether rules need the body of a request. The result is a `Purpose`
 * (checker/read-body.ts): why the body is needed.
 */
export const WANTS_BODY = 'g';
/** The variable with the checker's answer; see body-text.ts for its format. */
export const BODY = 'txn.checker.body';
/**
 * The variable with the body's operations as a user would write them in the label `weir.egress`, after method and path.
 * The response to a denied request suggests them. It is empty if no entry of the label would allow the body.
 */
export const WORDS = 'txn.checker.words';
/** The variable with the kinds that the body certainly is not, separated by spaces. */
export const RULED_OUT = 'txn.checker.not';
/** The variable that the checker sets in each answer. */
export const ANSWERED = 'txn.checker.answered';
/** The condition that the checker has answered for this request. */
export const IS_ANSWERED = `{ var(${ANSWERED}) -m found }`;
/**
 * The key prefix for the lookup of the operations that the client's rules allow at a request's path. The result has
 * them as in an entry, in base64url.
 */
export const LISTS_ALLOWED = 'w';
/** The name of the section that calls the checker, and of that section's socket. */
export const CHECK = 'check';
/**
 * The headers that carry data on the detour. Towards the section `CHECK`, `check` has `PURPOSE/FRONTEND`. On the
 * return, `check` has the value of `BODY`, `words` that of `WORDS`, `not` that of `RULED_OUT`, and `answered` that of
 * `ANSWERED`.
 */
export const HEADERS = {
  check: 'weir-check',
  words: 'weir-words',
  not: 'weir-not',
  answered: 'weir-answered',
};
/** The delimiter around the values of `HEADERS`, which would otherwise lose their leading and trailing spaces. */
export const FENCE = '|';
/** The options of the `server` lines that lead to the internal listeners of the detour. */
export const INTERNAL_SERVER_OPTIONS = 'weight 0 send-proxy-v2 proxy-v2-options unique-id,authority';
/** The condition that a request is being sent on the detour. */
export const IS_DETOUR = '{ var(txn.detour) -m found }';
/**
 * The rule that avoids a second log line, for a backend with `lateBodyCheck`; it goes before the other response rules.
 * If the client disconnects during the detour, no second decision follows. So the first decision is logged unless a
 * response has come back.
 */
export const LOG_ONCE = `http-response set-log-level silent if ${IS_DETOUR}`;
/** The lines that a backend needs to send requests on the detour. */
export const CHECK_SERVERS = [
  `use-server ${CHECK}-h2 if ${IS_DETOUR} { fc_http_major eq 2 }`,
  `use-server ${CHECK} if ${IS_DETOUR}`,
  `server ${CHECK} ${listenerSocket(CHECK)} ${INTERNAL_SERVER_OPTIONS}`,
  `server ${CHECK}-h2 ${listenerSocket(CHECK)} ${INTERNAL_SERVER_OPTIONS} proto h2`,
];

/**
 * The condition that a request has returned from the detour. Only then are its `HEADERS` trusted to be the checker's.
 * The name of the listener is compared once for each connection, because a comparison takes a lock that threads share.
 */
const IS_BACK = '{ var(sess.again) -m found }';
/** The condition that rules need the body of a request. */
export const IS_WANTED = '{ var(txn.purpose) -m found }';
/** The condition that the body is read only to report its operations, because a sandbox is learning its rules. */
const IS_LEARNING = '{ var(txn.purpose) -m str learn }';
/** The condition that the checker would not report why the body is unreadable. */
const IS_LENIENT = '{ var(txn.purpose) -m str learn search }';
const IS_UNANSWERED = `!{ var(${BODY}) -m found } !{ var(${RULED_OUT}) -m found }`;
const IS_STREAM = `{ req.fhdr(content-type) -m beg ${STREAM_TYPES.join(' ')} }`;
const NO_ANSWER = `${PROBLEM}the checker of request bodies did not answer; see weir status`;
/** The condition for the paths of GraphQL and git push, where allowing the path alone would allow every operation. */
const IS_GENERAL = "{ path -m reg '/(graphql/?|git-receive-pack)$' }";
/** The condition for a change through the API of GitHub or GitLab, where the body decides whether it approves or closes. */
export const CHANGES_REPOSITORY = `{ method POST PUT PATCH } { path,url_dec -m reg -i '${REPOSITORY_API.source}' }`;

/** Returns the socket at which the requests of a frontend return from the detour. */
export function againSocket(frontend: string): string {
  return listenerSocket(`again-${frontend}`);
}

/**
 * Returns a frontend's listener for requests that return from the detour, and the rules that move the checker's answer
 * from their headers to variables. They go before the rules that build the key.
 */
export function againRules(frontend: string, threads: string): string[] {
  const read = (name: string, header: string): string =>
    `http-request set-var(${name},ifnotempty) req.fhdr(${header}),ltrim(${FENCE}),rtrim(${FENCE}) if ${IS_BACK}`;
  return [
    `bind ${againSocket(frontend)} name again mode 600 accept-proxy ${threads}`,
    'tcp-request session set-var(sess.again) bool(1) if { so_name -m str again }',
    read(BODY, HEADERS.check),
    read(WORDS, HEADERS.words),
    read(RULED_OUT, HEADERS.not),
    read(ANSWERED, HEADERS.answered),
    ...Object.values(HEADERS).map((header) => `http-request del-header ${header} if ${IS_BACK}`),
  ];
}

/** Returns the rules that send a request on the detour if it fits `condition` and has not taken the detour yet. */
function detour(frontend: string, condition: string): string[] {
  return [
    `http-request set-var(txn.detour) bool(1) if ${condition} !${IS_BACK}`,
    `http-request set-header ${HEADERS.check} %[var(txn.purpose,record)]/${frontend} if ${IS_DETOUR}`,
    `http-request allow if ${IS_DETOUR}`,
  ];
}

/** Returns the rule that sets the variable which `IS_WANTED` tests. `map` is the path of the map file. */
export function purposeLookup(map: string): string {
  return `http-request set-var(txn.purpose) str(${WANTS_BODY}),concat(,txn.key),map_regm(${map}) if !METH_GET !${IS_STREAM}`;
}

/**
 * Returns the rules that add the operations to the key of a request that fits `IS_WANTED`. They go before the rule
 * lookups.
 */
export function bodyCheck(frontend: string): string[] {
  return [
    `http-request set-var(txn.purpose) str(body) if ${IS_LENIENT} ${IS_GENERAL} METH_POST`,
    `http-request set-log-level silent if ${IS_WANTED} !${IS_BACK}`,
    ...detour(frontend, IS_WANTED),
    `http-request set-var(${BODY}) 'str( ${NO_ANSWER})' if ${IS_WANTED} ${IS_UNANSWERED} !${IS_LEARNING}`,
    String.raw`http-request set-var-fmt(txn.key) "%[var(txn.key)](not) %[var(${RULED_OUT})]\r\n(body)%[var(${BODY})]\r\n" if ${IS_WANTED}`,
  ];
}

/**
 * Returns the rules that send a POST, or a change of a repository, to the checker although it is already denied. Its record for `weir observe`, and
 * the entry of `weir.egress` that the 403 response suggests, can then name its operations. Except for a push or
 * GraphQL, only the part of the body that arrives promptly is examined.
 */
export function lateBodyCheck(frontend: string, isDenied: string): string[] {
  const isDue = `${isDenied} METH_POST !${IS_STREAM}`;
  return [
    `http-request set-var(txn.purpose) str(body) if ${isDue} ${IS_GENERAL}`,
    ...detour(frontend, `${isDue} !${IS_BACK} || ${isDenied} ${CHANGES_REPOSITORY} !${IS_STREAM}`),
  ];
}

/** Returns a pattern that skips the lines of the key up to and including `(NAME) `. */
function skipToLine(name: string): string {
  return String.raw`(?:(?!\x28${name}\x29)[^\n]*+\n)*+\x28${name}\x29\x20`;
}

const BODY_LINE = skipToLine('body');
/** A PCRE assertion that the request was not sent to the checker. */
export const IS_UNCHECKED = `(?!${skipToLine('not')})`;
const NAME = String.raw`[^\x20\r\n]`;

/** Returns a pattern for any one of a rule's operations, with the space after it. `*` matches any part of a name. */
function anyOf({ operations }: Operations): string {
  const patterns = operations.map((each) =>
    operationToken(each).split('*').map(literalToPcre).join(`${NAME}*`),
  );
  return String.raw`(?:${patterns.join('|')})\x20`;
}

/**
 * Returns a PCRE assertion that the body has only operations which the rule lists, like the policy's `allowsBody`. It
 * requires the end of the line, so a truncated key fails.
 */
export function hasOnly(rule: Operations): string {
  return String.raw`(?=${BODY_LINE}${rule.kind}\x20(?:${anyOf(rule)})*+\r\n)`;
}

/**
 * Returns a PCRE assertion that the body was read and has none of the rule's operations (the negation of
 * `mayHaveOperation`), for use in a pattern that ignores case.
 */
export function hasNone(rule: Operations): string {
  return String.raw`(?=${BODY_LINE}${rule.kind}\x20(?:(?!${anyOf(rule)})${NAME}++\x20)*+\r\n)`;
}

/** Returns a PCRE assertion that the body is certainly not of this kind. */
export function isRuledOut(kind: Operations['kind']): string {
  return String.raw`(?=${skipToLine('not')}[^\n]*${kind})`;
}
