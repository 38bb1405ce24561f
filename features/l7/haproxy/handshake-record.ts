/** Reads what the log says about an opened connection that has failed outside of a valid request. */
import { type RequestRecord, UNTRUSTED } from '../engine.ts';
import { NOT_HTTP } from '../record-text.ts';
import { type DirectionOf, ENDS, parseEnds, decodeField } from './records.ts';

export const HANDSHAKE = 'handshake';
export const HANDSHAKE_FORMAT = [
  ...[HANDSHAKE, '%[date(0,ms)]', '%[var(sess.slot)]', '%Tt', '%Th', '%ST%ts'],
  ...['%[ssl_fc_sni,lower,url_enc]', '%[fc_err_str]', '%[ssl_fc_err_str]', ...ENDS],
].join(String.raw`\t`);

/** Node.js and others check the certificate after the handshake, and close. A later end is that of a spare connection. */
const CHECK_MS = 2_000;
/** What OpenSSL says if a client sends an alert about the certificate, or closes without one. */
const REJECTION = /^-$|alert (unknown ca|.*certificate|decrypt error)|unexpected eof|bad record mac/;

/** Returns undefined for a line that needs no record, or was written before the time `since`. */
export function parseHandshake(
  line: string,
  since: number,
  directionOf: DirectionOf,
): RequestRecord | undefined {
  const [, now, slot, total, handshake, state = '', name, error = '', detail = '-', ...ends] =
    line.split('\t');
  if (Number(now) < since) return undefined;
  const serverName = decodeField(name);
  const record: RequestRecord = {
    time: Number(now) - Math.max(0, Number(total)),
    ...parseEnds(ends),
    request: { kind: 'tls', serverName },
    verdict: 'denied',
    direction: directionOf(Number(slot), serverName),
    rule: 0,
  };
  // the slot is noted after the handshake, unless the client has too many connections
  if (slot === '-')
    return error.includes('handshake') ? { ...record, reason: handshakeReason(detail) } : undefined;
  const status = /^([1-9]\d\d)P/.exec(state)?.[1];
  if (status === undefined)
    return Number(total) - Number(handshake) < CHECK_MS ? { ...record, reason: UNTRUSTED } : undefined;
  const request = { kind: 'http' as const, method: '', path: '', host: '', headers: [] };
  return { ...record, request, serverName, status: Number(status), reason: NOT_HTTP };
}

function handshakeReason(error: string): string {
  if (REJECTION.test(error)) return UNTRUSTED;
  return `the TLS handshake with the client failed: ${error.slice(error.lastIndexOf(':') + 1)}`;
}
