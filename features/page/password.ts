/** Checks and hashes the passwords of the page. */
import { randomBytes, scrypt, timingSafeEqual } from 'node:crypto';
import { UserError } from '../../base/core/index.ts';

const MIN_LENGTH = 12;
const KEY_BYTES = 32;

/** The parameters of scrypt. */
export interface Cost {
  N: number;
  r: number;
  p: number;
}

/** OWASP recommends these parameters. They need 16 MB of memory. */
export const COST: Cost = { N: 2 ** 14, r: 8, p: 5 };

/** `salt` and `key` are hexadecimal. */
export interface PasswordHash extends Cost {
  salt: string;
  key: string;
}

/**
 * @error PASSWORD_REFUSED `weir ui password` has changed nothing. A password must be one line of at least 12 characters,
 * and the read-only password must differ from the other one.
 */
export function refusedPassword(problem: string): UserError {
  return new UserError('PASSWORD_REFUSED', `the password ${problem}`);
}

/** Throws UserError PASSWORD_REFUSED if the password is too short, or cannot be typed into the login form. */
export function requireUsablePassword(password: string): void {
  if (Array.from(password).length < MIN_LENGTH)
    throw refusedPassword(`must have at least ${MIN_LENGTH} characters`);
  if (/\p{Cc}/u.test(password)) throw refusedPassword('must be one line without control characters');
}

function deriveKey(password: string, salt: string, { N, r, p }: Cost): Promise<Buffer> {
  return new Promise((resolve, reject) => {
    // Keyboards encode the same accented letter in different ways.
    scrypt(password.normalize('NFKC'), salt, KEY_BYTES, { N, r, p }, (error, key) =>
      error ? reject(error) : resolve(key),
    );
  });
}

export async function hashPassword(password: string, cost: Cost): Promise<PasswordHash> {
  const salt = randomBytes(16).toString('hex');
  return { ...cost, salt, key: (await deriveKey(password, salt, cost)).toString('hex') };
}

export async function matchesPassword(password: string, hash: PasswordHash | undefined): Promise<boolean> {
  return (
    hash !== undefined &&
    timingSafeEqual(await deriveKey(password, hash.salt, hash), Buffer.from(hash.key, 'hex'))
  );
}
