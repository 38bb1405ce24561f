/**
 * Checks the settings with which the agent serves the API of Hubble, Cilium's tool for flows, on TCP: `hubble-listen`
 * and the three `hubble-tls-*` files. Flows show the traffic of all containers. So on any address other than loopback,
 * the API needs TLS, and clients need a certificate.
 */
import { readFileSync } from 'node:fs';
import type { TlsOptions } from 'node:tls';
import { UserError } from '../../base/core/index.ts';

export interface TcpSettings {
  /** The address to listen on. Without a host, it means all addresses. */
  hubbleListen: { host: string | undefined; port: number } | undefined;
  hubbleTlsCert: string | undefined;
  hubbleTlsKey: string | undefined;
  hubbleTlsClientCa: string | undefined;
}

/** Where and how to listen. Without a host, it means all addresses. Without `tls`, the address is a loopback one. */
export interface TcpAccess {
  host: string | undefined;
  port: number;
  tls?: TlsOptions;
}

const TLS_FLAGS = '--hubble-tls-cert, --hubble-tls-key and --hubble-tls-client-ca';

function invalid(message: string, hint: string, cause?: unknown): UserError {
  return new UserError('CONFIG_INVALID', message, { hint, cause });
}

function readPem(flag: string, path: string, kind: string, parse: (text: string) => unknown): string {
  let text: string | undefined;
  try {
    text = readFileSync(path, 'utf8').replace(/^\uFEFF/, '');
    parse(text);
    return text;
  } catch (error) {
    const hint = `name a file with a ${kind} in PEM format`;
    throw text === undefined
      ? invalid(`${flag}: cannot read ${path}`, hint, error)
      : invalid(`${flag}: ${path} has no ${kind}`, hint);
  }
}

async function tlsOptions(certPath: string, keyPath: string, caPath: string): Promise<TlsOptions> {
  const { createPrivateKey, X509Certificate } = await import('node:crypto');
  const certificateOf = (text: string) => new X509Certificate(text);
  const cert = readPem('--hubble-tls-cert', certPath, 'certificate', certificateOf);
  const key = readPem('--hubble-tls-key', keyPath, 'private key without a passphrase', createPrivateKey);
  const ca = readPem('--hubble-tls-client-ca', caPath, 'certificate', certificateOf);
  if (!certificateOf(cert).checkPrivateKey(createPrivateKey(key)))
    throw invalid(
      `--hubble-tls-key: ${keyPath} is not the key of ${certPath}`,
      'name files that belong together',
    );
  return {
    cert,
    key,
    ca,
    requestCert: true,
    rejectUnauthorized: true,
    minVersion: 'TLSv1.3',
    ALPNProtocols: ['h2'],
    handshakeTimeout: 10_000,
  };
}

function isLoopback(host: string | undefined): boolean {
  return host !== undefined && (host === '::1' || host.startsWith('127.'));
}

/** Checks the settings and reads the TLS files. Returns undefined if TCP is off. Throws UserError CONFIG_INVALID. */
export async function loadTcpAccess(settings: TcpSettings): Promise<TcpAccess | undefined> {
  const { hubbleListen: address, hubbleTlsCert: cert, hubbleTlsKey: key, hubbleTlsClientCa: ca } = settings;
  if ((cert ?? key ?? ca) === undefined) {
    if (address === undefined || isLoopback(address.host)) return address;
    throw invalid(
      '--hubble-listen: an address other than loopback needs TLS',
      `add ${TLS_FLAGS}, or write 127.0.0.1:${address.port}`,
    );
  }
  if (cert === undefined || key === undefined || ca === undefined)
    throw invalid(`${TLS_FLAGS} need each other`, 'set all three, or none');
  if (address === undefined)
    throw invalid(`${TLS_FLAGS} have no effect without --hubble-listen`, 'add it, or remove them');
  return { ...address, tls: await tlsOptions(cert, key, ca) };
}
