/**
 * Explains to users why a request or TLS handshake has failed in weir's proxy, HAProxy, when no rule is the reason: for
 * example, because the server's certificate has expired. Each such "cause" has a short name, such as `trust`, and a
 * text.
 *
 * This file generates the lines of HAProxy's configuration that log the short name, and that show the text to the
 * client on an error page. `withCause` later turns the logged name into the reason in the request's record, which
 * `weir observe` shows.
 */
import { REASON_NOT_TLS } from '../../../base/core/index.ts';
import type { RequestRecord } from '../engine.ts';
import { SHARED } from '../../../base/process/index.ts';

const CAUSES = {
  protocol: REASON_NOT_TLS,
  site: 'the server name has not resolved to this address, or its rule has no usable certificate',
  address: 'this address takes only TLS for the names that have resolved to it',
  host: 'the host of the request is not the server name of its connection',
  hostless: 'the request has no host that the certificate of the server could be for',
  body: 'the rules need the body of the request, which has not arrived in time',
  credential: 'the body has a credential of its own, beside the secret that weir adds; remove that field',
  busy: 'the client has too many requests in progress',
  name: "the server's certificate is for another name, or the request has only an address",
  trust: "the server's certificate is not trusted or has expired; see the setting upstream-ca",
  client: "the server does not accept the proxy's client certificate, or demands one",
  h2: 'the server speaks only HTTP/2, which a client gets only if it offers nothing else',
  handshake: 'the TLS handshake with the server failed',
  unframed:
    'the answer has no Content-Length, and is cut, large or slow; with HTTP/2 this HAProxy could not report a cut: use HTTP/1.1, or HAProxy 3.0.9, 3.2 or 3.4',
  server: 'the server cannot be reached, or has sent no valid answer',
};
type Cause = keyof typeof CAUSES;

/** Patterns for the errors of HAProxy and of OpenSSL on a connection to a server. */
const FAILURES: [pattern: string, Cause][] = [
  ['certificate.different', 'name'],
  ['certificate.verify.failed', 'trust'],
  ['alert.(certificate|bad.cert|unknown.ca)', 'client'],
  ['no.application.protocol', 'h2'],
  ['SSL.routines', 'handshake'],
  ['^', 'server'],
];
/** The status that HAProxy sends if it could not connect to the server, so that the request was never sent. */
const UNSENT = 503;

/** The map from the error of a connection to a server to `CAUSE=TEXT`. The first pattern that matches wins. */
export const FAILURES_MAP = 'failures.map';
export const FAILURES_TEXT = FAILURES.map(
  ([pattern, cause]) => `${pattern} ${cause}=${CAUSES[cause]}\n`,
).join('');
/** The log field with the cause. */
export const CAUSE = '%[var(txn.cause)]';

/** Returns the HAProxy action that stores a cause for the log. */
export function note(cause: Cause): string {
  return `set-var(txn.cause) str(${cause})`;
}

/**
 * Returns the rules that refuse a request with the text of a cause. With HTTP/1, they also close the connection.
 * `condition` starts with `if` or `unless`.
 */
export function refuse(cause: Cause, status: number, condition: string): string[] {
  return [
    `http-request ${note(cause)} ${condition}`,
    String.raw`http-request deny status ${status} content-type text/plain string "weir: ${CAUSES[cause]}\r\n" if { var(txn.cause) -m found }`,
  ];
}

/** Returns the rule that replaces HAProxy's own error page for `status` with the text of a cause. */
export function explain(cause: Cause, status: number): string {
  return String.raw`http-error status ${status} content-type text/plain string "weir: ${CAUSES[cause]}\r\n"`;
}

/** Returns a backend's error pages, which tell the client why the server failed and store that cause for the log. */
export function failureAnswers(): string[] {
  // These expressions only store the two errors in variables: `regsub(.*,)` keeps them out of the page.
  const errors = '%[ssl_bc_err_str,set-var(txn.error),regsub(.*,)]%[bc_err_str,set-var(txn.end),regsub(.*,)]';
  const lookUp = `str(),concat(,txn.end),concat(,txn.error),map_reg(${SHARED}/${FAILURES_MAP})`;
  const text = `${errors}%[${lookUp},set-var(txn.cause),field(2,=)]`;
  return [502, UNSENT].map(
    (status) => String.raw`http-error status ${status} content-type text/plain lf-string "weir: ${text}\r\n"`,
  );
}

/**
 * Returns the record with the text of a cause as its reason. `field` is the logged value of `CAUSE`, and `isDecided`
 * says whether a user's rule has given the verdict. Some causes also correct the record:
 * - A request that never reached the server has sent no secrets.
 * - A connection that is not TLS, and on which no rule has decided, has passed.
 * - A request to a server with a wrong certificate, or with a credential in its body, counts as denied.
 */
export function withCause(record: RequestRecord, field: string, isDecided: boolean): RequestRecord {
  const [cause = ''] = field.split('=', 1);
  const explained = { ...record, reason: CAUSES[cause as Cause] };
  if (record.status === UNSENT || cause === 'credential') delete explained.secrets;
  if (cause === 'protocol' && !isDecided) explained.verdict = 'allowed';
  if (['name', 'trust', 'credential'].includes(cause)) explained.verdict = 'denied';
  return explained;
}
