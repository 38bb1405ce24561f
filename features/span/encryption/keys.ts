/** The private keys of this host: a file for each generation, which only root can read. They are in no store. */
import { createPrivateKey, createPublicKey, randomBytes } from 'node:crypto';
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { writeDurably } from '../../../base/core/index.ts';

export interface OwnKey {
  generation: number;
  publicKey: string;
  /** Has the private key, as `wg` reads it. */
  file: string;
}

const KEY_BYTES = 32;
/** What precedes an X25519 key in PKCS #8 (RFC 8410). */
const PKCS8 = Buffer.from('302e020100300506032b656e04220420', 'hex');

/** Returns the key of a generation. Creates it if its file is missing or damaged. */
export async function loadKey(folder: string, generation: number): Promise<OwnKey> {
  return { generation, ...(await keyIn(join(folder, `${generation}.key`))) };
}

/** Returns the key in a file. Creates it if the file is missing or damaged. */
export async function keyIn(file: string): Promise<Omit<OwnKey, 'generation'>> {
  let secret = Buffer.from(existsSync(file) ? readFileSync(file, 'utf8') : '', 'base64');
  if (secret.length !== KEY_BYTES) {
    secret = randomBytes(KEY_BYTES);
    mkdirSync(dirname(file), { recursive: true, mode: 0o700 });
    await writeDurably(file, `${secret.toString('base64')}\n`);
  }
  const key = createPrivateKey({ key: Buffer.concat([PKCS8, secret]), format: 'der', type: 'pkcs8' });
  const encoded = createPublicKey(key).export({ format: 'der', type: 'spki' });
  return { publicKey: encoded.subarray(-KEY_BYTES).toString('base64'), file };
}

/** Deletes the keys of all other generations. */
export function keepKeys(folder: string, generations: readonly number[]): void {
  if (generations.length === 0) rmSync(folder, { recursive: true, force: true });
  if (!existsSync(folder)) return;
  const kept = new Set(generations.map((generation) => `${generation}.key`));
  for (const name of readdirSync(folder)) if (!kept.has(name)) rmSync(join(folder, name), { force: true });
}
