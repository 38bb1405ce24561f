/**
 * Builds the Prometheus metric for the time at which each certificate of the agent expires, so that an operator can be
 * alerted before connections begin to fail.
 */
import { X509Certificate } from 'node:crypto';
import { gauge, type Metric } from '../../base/core/index.ts';

const PEM = /-----BEGIN CERTIFICATE-----[^-]*-----END CERTIFICATE-----/g;

/** The contents of files in PEM format. Each key becomes the value of the metric's label `certificate`. */
export interface UsedCertificates {
  /** Certificate chains. A chain is valid only until the earliest expiry of its certificates. */
  chains: Record<string, string | Buffer | undefined>;
  /** Files of CA certificates. A file may still contain the previous CA, so the last expiry counts. */
  authorities: Record<string, string | Buffer | undefined>;
}

function expiriesIn(text: string | Buffer | undefined): number[] {
  return (text?.toString().match(PEM) ?? []).flatMap((pem) => {
    try {
      return Date.parse(new X509Certificate(pem).validTo) / 1000;
    } catch {
      return []; // The code that uses the file reports an invalid certificate.
    }
  });
}

export function certificateMetric({ chains, authorities }: UsedCertificates): Metric {
  const rows = (
    files: UsedCertificates['chains'],
    choose: typeof Math.min,
  ): [Record<string, string>, number][] =>
    Object.entries(files)
      .map(([certificate, text]) => [certificate, expiriesIn(text)] as const)
      .filter(([, times]) => times.length > 0)
      .map(([certificate, times]) => [{ certificate }, choose(...times)]);
  return gauge(
    'weir_certificate_expiry_timestamp_seconds',
    'Time at which a certificate of the agent expires',
    [...rows(chains, Math.min), ...rows(authorities, Math.max)],
  );
}
