/**
 * Tells users why a container's TLS connection has failed when weir's proxy tried to intercept (decrypt) it. Most
 * often, the program in the container does not trust weir's CA. Such a connection has no valid request, so it appears
 * only in HAProxy's error log. This file defines the format of that log, and turns its lines into the records that
 * `weir observe` shows.
 *
 * Most slots forward an intercepted connection to an internal listener, which does the handshake. Some have a
 * "terminating" listener that does the handshake itself, and so also fails it for names that the rules do not allow
 * (terminating.ts).
 */
import { type RequestRecord, type Slot, UNTRUSTED } from '../engine.ts';
import { HELLO_MS } from '../limits.ts';
import { NOT_HTTP } from '../record-text.ts';
import { type DirectionOf, ENDS, parseEnds, decodeField, SENT_NOTHING } from './records.ts';
import { isInterceptedAt, withRefusal } from './terminating.ts';

/** The marker at the start of these lines, which share the log with the lines for requests. */
export const HANDSHAKE = 'handshake';
/**
 * The fields are: the marker, the time, the slot, the duration of the connection (%Tt) and of its handshake (%Th), the
 * status with the termination state, the server name, HAProxy's and OpenSSL's errors, both addresses with their ports,
 * and the listener's name.
 */
export const HANDSHAKE_FORMAT = [
  ...[HANDSHAKE, '%[date(0,ms)]', '%[var(sess.slot)]', '%Tt', '%Th', '%ST%ts'],
  ...['%[ssl_fc_sni,lower,url_enc]', '%[fc_err_str]', '%[ssl_fc_err_str]', ...ENDS, '%[so_name]'],
].join(String.raw`\t`);

/**
 * Node.js and other clients check the certificate after the handshake, and then close. A close within this time counts
 * as a rejected certificate; a later one as the end of a connection that the client opened in advance and never used.
 */
const CHECK_MS = 2_000;
/** OpenSSL's errors for a client that sends an alert about the certificate, or closes without an alert. */
const REJECTION = /^-$|alert (unknown ca|.*certificate|decrypt error)|unexpected eof|bad record mac/;
/** OpenSSL's errors for a client that does not speak TLS. */
const NOT_TLS = /http request|proxy request|wrong version|unknown protocol|packet length|record too small/;
/** OpenSSL's error if the listener has no certificate for the server name. */
const NO_CERTIFICATE = /callback failed/;

export interface SlotsInForce {
  directionOf: DirectionOf;
  find(number: number): Slot | undefined;
}

interface Failure {
  /** OpenSSL's error, or `-`. */
  detail: string;
  elapsedMs: number;
}

/** Parses a line in `HANDSHAKE_FORMAT`. Returns undefined if it needs no record, or was written before the time `since`. */
export function parseHandshake(line: string, since: number, slots: SlotsInForce): RequestRecord | undefined {
  const [, now, slot, total, handshake, state = '', name, error = '', detail = '-', ...ends] =
    line.split('\t');
  if (Number(now) < since) return undefined;
  const [serverName, elapsedMs] = [decodeField(name), Math.max(0, Number(total))];
  const record: RequestRecord = {
    time: Number(now) - elapsedMs,
    ...parseEnds(ends),
    request: { kind: 'tls', serverName },
    verdict: 'denied',
    direction: slots.directionOf(Number(slot), serverName),
    rule: 0,
  };
  // HAProxy logs the slot only once it has accepted the connection. Before that, only a terminating listener reveals
  // the slot, because the listener's name is the slot's number.
  if (slot === '-') {
    const failure = { detail, elapsedMs };
    const terminating = slots.find(Number(ends[ENDS.length]));
    if (terminating !== undefined)
      return explainTerminatingFailure({ ...record, direction: 'egress' }, terminating, serverName, failure);
    return error.includes('handshake') ? { ...record, reason: handshakeReason(detail) } : undefined;
  }
  // A status with the termination state P means that HAProxy itself has rejected the request.
  const status = /^([1-9]\d\d)P/.exec(state)?.[1];
  if (status === undefined)
    return elapsedMs - Number(handshake) < CHECK_MS ? { ...record, reason: UNTRUSTED } : undefined;
  const request = { kind: 'http' as const, method: '', path: '', host: '', headers: [] };
  return { ...record, request, serverName, status: Number(status), reason: NOT_HTTP };
}

/**
 * Returns the record, with a reason, for a connection that a terminating listener has not accepted. Returns undefined
 * for a client that has closed early without sending a server name.
 */
function explainTerminatingFailure(
  record: RequestRecord,
  slot: Slot,
  serverName: string,
  { detail, elapsedMs }: Failure,
): RequestRecord | undefined {
  if (NOT_TLS.test(detail)) return withRefusal(record, slot);
  const name = serverName.replace(/\.$/, '');
  if (name === '' && !NO_CERTIFICATE.test(detail)) {
    if (!REJECTION.test(detail)) return { ...record, reason: handshakeReason(detail) };
    return elapsedMs >= HELLO_MS / 2 ? { ...record, reason: SENT_NOTHING } : undefined;
  }
  // If name and address are allowed, the handshake itself has failed. That includes a client that closed after its
  // handshake, but before HAProxy ran the session rules.
  const isAllowed = !NO_CERTIFICATE.test(detail) && isInterceptedAt(slot, name, record.server.address);
  return isAllowed ? { ...record, reason: handshakeReason(detail) } : withRefusal(record, slot, name);
}

function handshakeReason(error: string): string {
  if (REJECTION.test(error)) return UNTRUSTED;
  return `the TLS handshake with the client failed: ${error.slice(error.lastIndexOf(':') + 1)}`;
}
