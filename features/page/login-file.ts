/**
 * Stores the hashes of the page's passwords and tokens in a file of the state folder. They are not in the key-value store,
 * whose content commands print.
 */
import { readFile } from 'node:fs/promises';
import { type api, HostError, removeStaleTemporaries, writeDurably } from '../../base/core/index.ts';
import type { PasswordHash } from './password.ts';

export const LOGIN_FILE = 'page-logins.json';
export const ROLES: readonly api.PageRole[] = ['admin', 'viewer'];

export interface LoginState {
  passwords: { [Role in api.PageRole]?: PasswordHash | undefined };
  logins: { tokenHash: string; login: api.PageLogin }[];
}

export const NO_LOGINS: LoginState = { passwords: {}, logins: [] };

/** Throws if a list or table is missing. */
function isIntact({ passwords, logins }: LoginState): boolean {
  const isHash = ({ N, r, p, salt, key }: PasswordHash): boolean =>
    [N, r, p].every(Number.isInteger) && typeof salt === 'string' && /^[\da-f]{64}$/.test(key);
  return (
    Object.values(passwords).every((hash) => isHash(hash!)) &&
    logins.every(
      ({ tokenHash, login: { id, role, client, created, expires } }) =>
        [tokenHash, id, client, created, expires].every((each) => typeof each === 'string') &&
        ROLES.includes(role),
    )
  );
}

/** Resolves to undefined if the file is damaged. */
export async function readLoginFile(file: string): Promise<LoginState | undefined> {
  try {
    await removeStaleTemporaries(file);
    const state = JSON.parse(await readFile(file, 'utf8')) as LoginState;
    return isIntact(state) ? state : undefined;
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'ENOENT' ? NO_LOGINS : undefined;
  }
}

/**
 * @error LOGINS_UNWRITABLE The agent cannot store a password or a login of the web page, so nothing was changed. The
 * message has the system's error, such as a full disk.
 */
export async function writeLoginFile(file: string, state: LoginState): Promise<void> {
  await writeDurably(file, JSON.stringify(state)).catch((cause: unknown) => {
    throw new HostError('LOGINS_UNWRITABLE', "cannot store the page's logins", { cause });
  });
}
