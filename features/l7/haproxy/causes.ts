/** Why a request or handshake ends whatever the rules say. The log has the name of the cause, the record its text. */
import type { RequestRecord } from '../engine.ts';
import { SHARED } from '../process.ts';

const CAUSES = {
  protocol: 'the connection does not start with TLS',
  site: 'the server name has not resolved to this address, or its rule has no usable certificate',
  address: 'this address takes only TLS for the names that have resolved to it',
  host: 'the host of the request is not the server name of its connection',
  hostless: 'the request has no host that the certificate of the server could be for',
  busy: 'the client has too many requests in progress',
  name: "the server's certificate is for another name",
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
/** HAProxy's status if it has got no connection for the request. */
const UNSENT = 503;

export const FAILURES_MAP = 'failures.map';
export const FAILURES_TEXT = FAILURES.map(
  ([pattern, cause]) => `${pattern} ${cause}=${CAUSES[cause]}\n`,
).join('');
/** A field for the log. */
export const CAUSE = '%[var(txn.cause)]';

/** Returns an action. */
export function note(cause: Cause): string {
  return `set-var(txn.cause) str(${cause})`;
}

/** Returns rules that refuse a request, and close a connection with HTTP/1. */
export function refuse(cause: Cause, status: number, condition: string): string[] {
  return [
    `http-request ${note(cause)} ${condition}`,
    String.raw`http-request deny status ${status} content-type text/plain string "weir: ${CAUSES[cause]}\r\n" if { var(txn.cause) -m found }`,
  ];
}

/** Returns a rule that replaces HAProxy's answer with this status. */
export function explain(cause: Cause, status: number): string {
  return String.raw`http-error status ${status} content-type text/plain string "weir: ${CAUSES[cause]}\r\n"`;
}

/** For a backend: tells the client why the server has failed, and notes that for the log. */
export function failureAnswers(): string[] {
  const errors = '%[ssl_bc_err_str,set-var(txn.error),regsub(.*,)]%[bc_err_str,set-var(txn.end),regsub(.*,)]';
  const lookUp = `str(),concat(,txn.end),concat(,txn.error),map_reg(${SHARED}/${FAILURES_MAP})`;
  const text = `${errors}%[${lookUp},set-var(txn.cause),field(2,=)]`;
  return [502, UNSENT].map(
    (status) => String.raw`http-error status ${status} content-type text/plain lf-string "weir: ${text}\r\n"`,
  );
}

/** `field` is that of `CAUSE`. Returns undefined for another protocol than TLS that no rule restricts. */
export function withCause(
  record: RequestRecord,
  field: string,
  isDecided: boolean,
): RequestRecord | undefined {
  const [cause = ''] = field.split('=', 1);
  if (cause === 'protocol' && !isDecided) return undefined;
  const explained = { ...record, reason: CAUSES[cause as Cause] };
  if (record.status === UNSENT) delete explained.secrets;
  if (cause === 'name' || cause === 'trust') explained.verdict = 'denied';
  return explained;
}
