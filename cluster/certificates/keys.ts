/**
 * Creates, exports and imports private keys (ECDSA P-256), and creates serial numbers. weir's two certificate
 * authorities use these helpers: that of a cluster's hosts (authority.ts) and that of TLS interception
 * (root-issuer.ts). Keys and certificates are stored as PEM texts.
 */
import 'reflect-metadata';
import { createPublicKey, randomBytes, webcrypto } from 'node:crypto';
import * as x509 from '@peculiar/x509';

export interface KeyPair {
  certificate: string;
  key: string;
}

export const ALGORITHM = { name: 'ECDSA', namedCurve: 'P-256', hash: 'SHA-256' } as const;

export function newKeys(): Promise<webcrypto.CryptoKeyPair> {
  return webcrypto.subtle.generateKey(ALGORITHM, true, ['sign', 'verify']);
}

/** Exports a private key as PEM (PKCS #8). `importKey` reads it again. */
export async function keyText(key: webcrypto.CryptoKey): Promise<string> {
  return x509.PemConverter.encode(await webcrypto.subtle.exportKey('pkcs8', key), 'PRIVATE KEY');
}

export function importKey(text: string): Promise<webcrypto.CryptoKey> {
  const [bytes = new ArrayBuffer(0)] = x509.PemConverter.decode(text);
  return webcrypto.subtle.importKey('pkcs8', bytes, ALGORITHM, true, ['sign']);
}

/** Returns a random serial number in hexadecimal. The leading zero byte keeps it positive in DER. */
export function serialNumber(): string {
  return `00${randomBytes(16).toString('hex')}`;
}

/** Returns the key pair of a private key. */
export async function importPair(key: string): Promise<webcrypto.CryptoKeyPair> {
  const bytes = createPublicKey(key).export({ type: 'spki', format: 'der' });
  const publicKey = await webcrypto.subtle.importKey('spki', bytes, ALGORITHM, true, ['verify']);
  return { privateKey: await importKey(key), publicKey };
}
