/** Checks certificates and keys. HAProxy does not start if it cannot load one of its files. */
import { createHash, X509Certificate } from 'node:crypto';
import { createSecureContext } from 'node:tls';

export interface PemFile {
  /** Follows from the text, so a name never gets another content. */
  name: string;
  text: string;
}

const BLOCK = /-----BEGIN ([A-Z\d ]+)-----([A-Za-z\d+/=\s]+)-----END \1-----/g;
/** A file must fit into one command. */
const MAX_SIZE = 60_000;
/** Debian's OpenSSL refuses short keys and weak signatures. */
const CIPHERS = 'DEFAULT@SECLEVEL=2';

export function pemDigest(text: string): string {
  return createHash('sha256').update(text).digest('hex').slice(0, 20);
}

/** Returns undefined unless the text has a certificate and its key. `use` makes the name differ. */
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

/** Leaves out what is not a certificate. Returns undefined if nothing remains. */
export function authorityFile(pem: string): PemFile | undefined {
  const text = [...new Set(pemBlocks(pem, /^CERTIFICATE$/))].filter(isCertificate).join('');
  return text === '' ? undefined : { name: `${pemDigest(text)}.pem`, text };
}

/** Returns them without empty lines, which would end a command. */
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
