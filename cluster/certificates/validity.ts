/**
 * Finds out whether this host cannot reach etcd because a certificate has expired or is not valid yet, and builds the
 * message with the remedy. A wrong clock has the same effect, so the message shows this host's time.
 */
import { X509Certificate } from 'node:crypto';
import type { Certificates } from '../cluster.ts';

export function hasExpired(certificate: string | Buffer): boolean {
  return Date.parse(new X509Certificate(certificate).validTo) < Date.now();
}

/** What to do about an expired certificate: `managed` if weir runs etcd, and `own` if the user does (`--kvstore etcd`). */
const REMEDIES = {
  managed: {
    authority: 'run `weir cluster recover`, which creates a new one',
    certificate:
      'start a host with etcd and allow TCP port 2481 to it, and weir renews the certificate; if no host can use etcd, run `weir cluster recover`',
  },
  own: {
    authority: 'replace ca.crt in the folder of etcd-certificates, and restart the agent',
    certificate: 'replace client.crt in the folder of etcd-certificates, and restart the agent',
  },
};
const NAMES = { authority: "the certificate of etcd's CA", certificate: 'the certificate of this host' };

/**
 * Returns one line with the remedy, or undefined if the certificates of the CA and of this host are both valid by this
 * host's clock. `isManaged` is true if weir runs etcd itself.
 */
export function validityProblem(
  certificates: Certificates | undefined,
  isManaged: boolean,
): string | undefined {
  if (certificates === undefined) return undefined;
  const clock = `by this host's clock, which shows ${formatMinute(Date.now())}`;
  // With the user's own etcd, ca.crt may contain several certificates, so the host's certificate is checked first.
  for (const part of isManaged
    ? (['authority', 'certificate'] as const)
    : (['certificate', 'authority'] as const)) {
    const { from, to } = validityDates(certificates[part]);
    if (Date.now() < from)
      return `${NAMES[part]} is not valid before ${formatMinute(from)} ${clock}: correct the clock`;
    if (Date.now() > to)
      return `${NAMES[part]} has expired at ${formatMinute(to)} ${clock}: correct the clock if it is wrong, or else ${REMEDIES[isManaged ? 'managed' : 'own'][part]}`;
  }
  return undefined;
}

function validityDates(certificate: Buffer): { from: number; to: number } {
  try {
    const { validFrom, validTo } = new X509Certificate(certificate);
    return { from: Date.parse(validFrom), to: Date.parse(validTo) };
  } catch {
    return { from: 0, to: Infinity }; // etcd's client reports an unreadable certificate.
  }
}

function formatMinute(time: number): string {
  return `${new Date(time).toISOString().slice(0, 16).replace('T', ' ')} UTC`;
}
