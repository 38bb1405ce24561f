/**
 * Creates, formats and reads the root certificate and key of this host's certificate authority (CA). weir's proxy
 * intercepts containers' TLS connections with certificates that this root signs (authority.ts). The root is kept in one
 * file, so that containers can still trust it after a restart. `weir ca rotate` replaces it. All texts are PEM.
 */
import { createPrivateKey, randomBytes, X509Certificate } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { HostError } from '../../../base/core/index.ts';
import { loadSigning } from '../../../cluster/index.ts';
import { certificatesIn } from './pem.ts';

export interface Root {
  certificate: string;
  key: string;
  /**
   * A copy of this root that the previous root has signed, for clients that still trust that one; empty for the first
   * root. Earlier links are dropped: with two in a chain, GnuTLS does not find the current root.
   */
  link: string;
}

/** Start of the name of every root. */
export const ROOT_NAME = 'weir authority';
/**
 * The validity of a root is fixed, because the clock may be wrong at the first start. The end is RFC 5280's date for
 * "no expiry".
 */
const VALIDITY = { notBefore: new Date('2020-01-01T00:00:00Z'), notAfter: new Date('9999-12-31T23:59:59Z') };

/** Creates a root with a new key. At a rotation, `former` signs the `link`. */
export async function createRoot(former?: Root): Promise<Root> {
  const { RootIssuer } = await loadSigning();
  // Clients find an issuer by its name, so each root gets a different name.
  const root = await RootIssuer.createRoot(`${ROOT_NAME} ${randomBytes(6).toString('hex')}`, VALIDITY);
  if (former === undefined) return { ...root, link: '' };
  return { ...root, link: await (await RootIssuer.of(former)).crossSign(root.certificate) };
}

export function formatRoot({ key, certificate, link }: Root): string {
  return key + certificate + link;
}

/** Reads the root from its file. Returns undefined if the file does not exist. Throws HostError AUTHORITY_FAILED. */
export function readRoot(file: string): Root | undefined {
  try {
    return parseRoot(readFileSync(file));
  } catch (cause) {
    if ((cause as NodeJS.ErrnoException).code === 'ENOENT') return undefined;
    throw new HostError('AUTHORITY_FAILED', `cannot read the certificate authority in ${file}`, {
      cause,
      hint: '`weir ca rotate` creates a new one',
    });
  }
}

function parseRoot(content: Buffer): Root {
  const [certificate, link = ''] = certificatesIn(content);
  if (certificate === undefined) throw new Error('it has no certificate');
  const key = createPrivateKey(content);
  if (!new X509Certificate(certificate).checkPrivateKey(key))
    throw new Error('the key does not belong to the certificate');
  return { certificate, link, key: key.export({ type: 'pkcs8', format: 'pem' }) };
}
