/**
 * Stores the roots (certificates of trusted CAs) that an image has and the host lacks, such as a company's CA.
 *
 * `weir run` points a container's programs to weir's bundle of CA certificates, with variables such as SSL_CERT_FILE.
 * pip, Java and apt then trust only that file, and would no longer trust the image's own CAs. So such an image gets a
 * bundle of its own: `weir run` reads the roots from the image, and authority.ts writes the bundle. The roots are
 * stored on disk, because a container can outlast a reboot.
 */
import { createHash, X509Certificate } from 'node:crypto';
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { replaceFile } from '../../../base/core/index.ts';
import { certificatesIn } from './pem.ts';

/** The folder in the state folder with one file for each set of roots. */
export const IMAGE_ROOTS_FOLDER = 'image-roots';
/**
 * @limit secrets | CA bundles that `weir run` keeps for images which trust other CAs than the host | The bundle that
 * `weir run` has not used for the longest time is gone after the next boot. `weir run` creates it again when it needs
 * it.
 */
const MAX_KEPT = 32;
const ID = /^[\da-f]{16}$/;
/** How a certificate starts in DER: two sequences, each with a length of two bytes. */
const SEQUENCE = Buffer.of(0x30, 0x82);

/** Returns the certificates in a file as PEM. The file can be PEM, or an unencrypted Java trust store. */
export function certificatesAmong(bytes: Buffer): string[] {
  const candidates: (string | Buffer)[] = certificatesIn(bytes);
  for (
    let at = bytes.indexOf(SEQUENCE);
    at >= 0 && at + 6 < bytes.length;
    at = bytes.indexOf(SEQUENCE, at + 1)
  )
    if (bytes.subarray(at + 4, at + 6).equals(SEQUENCE))
      candidates.push(bytes.subarray(at, at + 4 + bytes.readUInt16BE(at + 2)));
  return candidates.flatMap((candidate) => {
    try {
      return new X509Certificate(candidate).toString();
    } catch {
      return [];
    }
  });
}

/**
 * Stores the certificates that `known`, the PEM of the host's roots, lacks. Returns their ID, a hash that names their
 * file and their bundle's folder; undefined if there are none. Only the latest `MAX_KEPT` files stay.
 */
export function storeImageRoots(
  folder: string,
  certificates: readonly string[],
  known: string,
): string | undefined {
  const bare = (pem: string): string => pem.replaceAll(/\s/g, '');
  const present = new Set(certificatesIn(Buffer.from(known)).map(bare));
  const text = [...new Set(certificates)]
    .filter((each) => !present.has(bare(each)))
    .toSorted()
    .join('');
  if (text === '') return undefined;
  const id = createHash('sha256').update(text).digest('hex').slice(0, 16);
  mkdirSync(folder, { recursive: true });
  replaceFile(join(folder, id), text);
  const age = (each: string): number => -statSync(join(folder, each)).mtimeMs;
  for (const old of storedIds(folder)
    .toSorted((a, b) => age(a) - age(b))
    .slice(MAX_KEPT))
    rmSync(join(folder, old));
  return id;
}

export function storedIds(folder: string): string[] {
  return existsSync(folder) ? readdirSync(folder).filter((entry) => ID.test(entry)) : [];
}

export function readImageRoots(folder: string, id: string): string {
  return readFileSync(join(folder, id), 'utf8');
}
