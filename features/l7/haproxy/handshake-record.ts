/** Reads what the log says about an opened connection that has failed outside of a valid request. */
import { type RequestRecord, type Slot, UNTRUSTED } from '../engine.ts';
import { HELLO_MS } from '../limits.ts';
import { NOT_HTTP } from '../record-text.ts';
import { type DirectionOf, ENDS, parseEnds, decodeField, SENT_NOTHING } from './records.ts';
import { hasSite, withRefusal } from './terminating.ts';

export const HANDSHAKE = 'handshake';
export const HANDSHAKE_FORMAT = [
  ...[HANDSHAKE, '%[date(0,ms)]', '%[var(sess.slot)]', '%Tt', '%Th', '%ST%ts'],
  ...['%[ssl_fc_sni,lower,url_enc]', '%[fc_err_str]', '%[ssl_fc_err_str]', ...ENDS, '%[so_name]'],
].join(String.raw`\t`);

/** Node.js and others check the certificate after the handshake, and close. A later end is that of a spare connection. */
const CHECK_MS = 2_000;
/** What OpenSSL says if a client sends an alert about the certificate, or closes without one. */
const REJECTION = /^-$|alert (unknown ca|.*certificate|decrypt error)|unexpected eof|bad record mac/;
/** What it says about another protocol. */
const NOT_TLS = /http request|proxy request|wrong version|unknown protocol|packet length|record too small/;
/** What it says if the listener has no certificate for the name. */
const NO_CERTIFICATE = /callback failed/;

export interface SlotsInForce {
  directionOf: DirectionOf;
  find(number: number): Slot | undefined;
}

interface Failure {
  /** Whether it was in the handshake. */
  isOfHandshake: boolean;
  /** OpenSSL's error, or `-`. */
  detail: string;
  elapsedMs: number;
}

/** Returns undefined for a line that needs no record, or was written before the time `since`. */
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
  // the slot is noted when the connection is accepted, and only a terminating listener is named after it
  if (slot === '-') {
    const failure = { isOfHandshake: error.includes('handshake'), detail, elapsedMs };
    const terminating = slots.find(Number(ends[ENDS.length]));
    if (terminating !== undefined)
      return unaccepted({ ...record, direction: 'egress' }, terminating, serverName, failure);
    return failure.isOfHandshake ? { ...record, reason: handshakeReason(detail) } : undefined;
  }
  const status = /^([1-9]\d\d)P/.exec(state)?.[1];
  if (status === undefined)
    return elapsedMs - Number(handshake) < CHECK_MS ? { ...record, reason: UNTRUSTED } : undefined;
  const request = { kind: 'http' as const, method: '', path: '', host: '', headers: [] };
  return { ...record, request, serverName, status: Number(status), reason: NOT_HTTP };
}

/** Explains a connection that a terminating listener has not accepted. */
function unaccepted(
  record: RequestRecord,
  slot: Slot,
  serverName: string,
  { isOfHandshake, detail, elapsedMs }: Failure,
): RequestRecord | undefined {
  if (NOT_TLS.test(detail)) return withRefusal(record, slot);
  const name = serverName.replace(/\.$/, '');
  if (name === '' && !NO_CERTIFICATE.test(detail)) {
    if (!REJECTION.test(detail)) return { ...record, reason: handshakeReason(detail) };
    return elapsedMs >= HELLO_MS / 2 ? { ...record, reason: SENT_NOTHING } : undefined;
  }
  const isAllowed =
    isOfHandshake && !NO_CERTIFICATE.test(detail) && hasSite(slot, name, record.server.address);
  return isAllowed ? { ...record, reason: handshakeReason(detail) } : withRefusal(record, slot, name);
}

function handshakeReason(error: string): string {
  if (REJECTION.test(error)) return UNTRUSTED;
  return `the TLS handshake with the client failed: ${error.slice(error.lastIndexOf(':') + 1)}`;
}
