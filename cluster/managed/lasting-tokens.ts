/**
 * Tokens for a launch template or a playbook. Unlike an ordinary token, such a one has a name, does not expire, and survives
 * evictions. It is stored like the others. Its secret is stored as well, beside the key of the CA, so that the command
 * which creates it can be repeated.
 */
import { type api, UserError } from '../../base/core/index.ts';
import type { Store } from '../../base/kvstore/index.ts';
import { newSecret, SECRETS, type StoredToken, tokenText } from './admission.ts';
import type { Membership } from './membership.ts';
import { certificateFingerprint } from './token.ts';

/** The last time that a Date can have. */
const NEVER = 8.64e15;

type Lasting = api.LastingToken & { secret: string };

async function stored(store: Store): Promise<(Lasting & { key: string })[]> {
  const entries = (await store.list(SECRETS)).toSorted((a, b) => a.revision - b.revision);
  return entries.flatMap(({ key, value }) => {
    const { lasting } = value as StoredToken;
    return lasting === undefined ? [] : [{ ...lasting, key }];
  });
}

export async function listLastingTokens(store: Store): Promise<api.LastingToken[]> {
  return (await stored(store)).map(({ key: _key, secret: _secret, ...token }) => token);
}

/**
 * Returns the token with this name, and creates it if need be. `hosts` are addresses of hosts of the cluster.
 * @error TOKEN_EXISTS `weir cluster token create` has got the name of a token that has another `--temporary`. Repeat that
 * option, choose another name, or revoke the token first.
 */
export async function createLastingToken(
  store: Store,
  { cluster }: Membership,
  hosts: readonly string[],
  wanted: Omit<api.LastingToken, 'createdAt'>,
): Promise<string> {
  const find = async (): Promise<Lasting | undefined> =>
    (await stored(store)).find(({ name }) => name === wanted.name);
  let token = await find();
  if (token === undefined) {
    const lasting = { ...wanted, createdAt: new Date().toISOString(), secret: newSecret() };
    const key = SECRETS + certificateFingerprint(lasting.secret);
    await store.put(key, { expires: NEVER, lasting } satisfies StoredToken);
    // If several hosts create it at once, all keep the first one.
    token = (await find()) ?? lasting;
    if (token.secret !== lasting.secret) await store.delete(key);
  }
  const { secret, temporarySeconds } = token;
  if (temporarySeconds !== wanted.temporarySeconds)
    throw new UserError('TOKEN_EXISTS', `the token ${wanted.name} exists with another --temporary`, {
      hint: 'see `weir cluster token list`',
    });
  return tokenText(store, {
    cluster,
    hosts,
    secret,
    lasting: { ...(temporarySeconds && { temporarySeconds }) },
  });
}

/** @error TOKEN_NOT_FOUND `weir cluster token revoke` has got a name that `weir cluster token list` does not show. */
export async function revokeLastingToken(store: Store, name: string): Promise<void> {
  const found = (await stored(store)).filter((token) => token.name === name);
  if (found.length === 0)
    throw new UserError('TOKEN_NOT_FOUND', `the cluster has no token ${name}`, {
      hint: 'see `weir cluster token list`',
    });
  for (const { key } of found) await store.delete(key);
}
