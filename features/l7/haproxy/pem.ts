/**
 * Prepares the certificate and key files with which HAProxy intercepts TLS. Some come from users' secrets, and HAProxy
 * does not start if it cannot load one of its files. So the agent tests each with OpenSSL first, and a bad one affects
 * only the server names that need it.
 */
import { createHash, X509Certificate } from 'node:crypto';
import { createSecureContext } from 'node:tls';

export interface PemFile {
  /** The file name. It is a digest of the text, so the same name never has different content. */
  name: string;
  text: string;
}

const BLOCK = /-----BEGIN ([A-Z\d ]+)-----([A-Za-z\d+/=\s]+)-----END \1-----/g;
/** The size limit, because the agent sends a file to the running HAProxy in one command of its runtime API. */
const MAX_SIZE = 60_000;
/** Debian's OpenSSL refuses short keys and weak signatures. */
const CIPHERS = 'DEFAULT@SECLEVEL=2';

/** Returns a short hash of any text, for use in names of files and IDs of rules. */
export function pemDigest(text: string): string {
  return createHash('sha256').update(text).digest('hex').slice(0, 20);
}

/**
 * Returns the file for a certificate and its key, or undefined if OpenSSL refuses them. `use`, such as a server name,
 * is part of the digest, so that the same certificate can have one file for each name.
 */
export function keyPairFile(pem: string, use = ''): PemFile | undefined {
  const text = [...pemBlocks(pem, /^CERTIFICATE$/), ...pemBlocks(pem, /PRIVATE KEY$/)].join('');
  try {
    if (text.length > MAX_SIZE || text === '') return undefined;
    createSecureContext({ cert: text, key: text, ca: [], ciphers: CIPHERS });
    return { name: `${pemDigest(use + text)}.pem`, text };
  } catch {
    return undefined;
  }
}

/** Returns the file for CA certificates, without anything else that the text has. Returns undefined if none is valid. */
export function authorityFile(pem: string): PemFile | undefined {
  const text = [...new Set(pemBlocks(pem, /^CERTIFICATE$/))].filter(isCertificate).join('');
  return text === '' ? undefined : { name: `${pemDigest(text)}.pem`, text };
}

/** Returns the PEM blocks of a type, rewritten without empty lines, which would end a command of the runtime API. */
function pemBlocks(pem: string, type: RegExp): string[] {
  return [...pem.matchAll(BLOCK)]
    .filter(([, label = '']) => type.test(label))
    .map(([, label, body = '']) => {
      const lines = body.replaceAll(/\s/g, '').replaceAll(/.{1,64}/g, '$&\n');
      return `-----BEGIN ${label}-----\n${lines}-----END ${label}-----\n`;
    });
}

function isCertificate(block: string): boolean {
  try {
    return new X509Certificate(block).raw.length > 0;
  } catch {
    return false;
  }
}
