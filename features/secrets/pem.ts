/**
 * Validates the PEM files of `weir secret set --cert`, `--key` and `--ca`, with which weir's proxy terminates or
 * originates TLS for a policy rule. A damaged, weak or mismatched file fails that command with a hint. The results have
 * only the certificates and the key, without the text that files have around them.
 */
import { createPrivateKey, type KeyObject, X509Certificate } from 'node:crypto';
import { certificatesIn } from './authority/pem.ts';
import { invalidSecret } from './secret.ts';

const MIN_RSA_BITS = 2048;
const KEY_TYPES = ['rsa', 'ec', 'ed25519'];

/** Returns the certificates in the text of `option`. Throws UserError SECRET_INVALID. */
export function parseCertificates(text: string, option: string): X509Certificate[] {
  const blocks = certificatesIn(Buffer.from(text));
  if (blocks.length === 0)
    throw invalidSecret(
      `${option} contains no certificate`,
      'it must be PEM, with a line -----BEGIN CERTIFICATE-----; openssl x509 converts DER',
    );
  return blocks.map((block, at) => {
    try {
      return new X509Certificate(block);
    } catch {
      throw invalidSecret(`certificate ${at + 1} of ${option} is damaged`, 'copy the whole file again');
    }
  });
}

/** Returns the chain, with the key's certificate first. Throws UserError SECRET_INVALID. */
export function parseKeyPair(certificateText: string, keyText: string): { certificate: string; key: string } {
  const chain = parseCertificates(certificateText, '--cert');
  const key = parseKey(keyText);
  const leaf = chain.find((certificate) => certificate.checkPrivateKey(key));
  if (leaf === undefined)
    throw invalidSecret(
      '--key does not belong to --cert',
      'use the key with which the certificate was requested',
    );
  return {
    certificate: [leaf, ...chain.filter((other) => other !== leaf)].join(''),
    key: key.export({ type: 'pkcs8', format: 'pem' }),
  };
}

function parseKey(text: string): KeyObject {
  const start = text.search(/-----BEGIN [A-Z ]{0,20}PRIVATE KEY-----/);
  if (start < 0)
    throw invalidSecret('--key contains no private key', 'it must be PEM; openssl pkey converts DER');
  // Accept indented lines, and line breaks that are written as `\n`, as in JSON.
  const lines = text
    .slice(start)
    .split(/[\r\n]|\\[rn]/)
    .map((line) => line.trim());
  const block = lines.filter((line) => line !== '').join('\n');
  if (/BEGIN ENCRYPTED|^Proc-Type:/m.test(block))
    throw invalidSecret('--key has a passphrase', 'remove it with openssl pkey -in FILE');
  let key: KeyObject;
  try {
    key = createPrivateKey(block);
  } catch {
    throw invalidSecret('--key is damaged, or not a key for TLS', 'copy the whole file again');
  }
  const bits = key.asymmetricKeyDetails?.modulusLength ?? MIN_RSA_BITS;
  if (KEY_TYPES.includes(key.asymmetricKeyType ?? '') && bits >= MIN_RSA_BITS) return key;
  throw invalidSecret(
    '--key is too weak for TLS',
    `use ECDSA, Ed25519, or RSA with ${MIN_RSA_BITS} bits or more`,
  );
}

/** Returns the end of the first certificate's validity. */
export function certificateExpiry(certificate: string): Date {
  return new Date(new X509Certificate(certificate).validTo);
}
