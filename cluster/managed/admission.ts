/**
 * The cluster's side of `weir cluster join`: creates tokens, admits new hosts, and extends expired certificates. A
 * token is the text that `weir cluster token` prints and `join` takes. A host that presents a valid one gets a
 * certificate from the cluster's certificate authority, with which it can use etcd. The authority's key is in the
 * shared store, so any host can do this. The join server (join-protocol.ts) calls `admit` and `extend`.
 */
import { randomBytes, X509Certificate } from 'node:crypto';
import { type api, UserError } from '../../base/core/index.ts';
import type { Store } from '../../base/kvstore/index.ts';
import type { KeyPair } from '../certificates/authority.ts';
import { loadSigning } from '../certificates/load.ts';
import { isRecorded, recordCertificate } from '../certificates/revocations.ts';
import { readmit, SILENT } from '../nodes/eviction.ts';
import { hasBlock } from '../claims/identity-blocks.ts';
import { etcdUrl } from './etcd-process.ts';
import { JOIN_PORT } from './join-protocol.ts';
import type { Admission, JoinRequest } from './join-protocol.ts';
import type { Membership } from './membership.ts';
import { encodeToken, type Token, tokenExpiry, certificateFingerprint } from './token.ts';

/** The key of the cluster's certificate authority (CA) in the shared store. The value includes its private key. */
const AUTHORITY = 'trust/authority';
/** The key prefix of valid tokens. The SHA-256 hash of a token's secret follows, and the value has its expiry time. */
export const SECRETS = 'trust/secrets/';
const TOKEN_MS = 86_400_000;
/** Maximum number of hosts in a token. */
const MAX_HOSTS = 5;

export interface StoredToken {
  /** In ms since 1970. */
  expires: number;
  /** Set for a token of lasting-tokens.ts. */
  lasting?: api.LastingToken & { secret: string };
}

export async function authorityIn(store: Store): Promise<KeyPair> {
  return (await store.get(AUTHORITY))!.value as KeyPair;
}

/** Stores the authority in the shared store, so that every host can admit others. */
export async function keepAuthority(store: Store, authority: KeyPair): Promise<void> {
  await store.create(AUTHORITY, authority);
}

export function newSecret(): string {
  return randomBytes(24).toString('base64url');
}

/** Returns the text of a token. `hosts` are addresses of hosts of the cluster. */
export async function tokenText(
  store: Store,
  token: Omit<Token, 'authority' | 'hosts'> & { hosts: readonly string[] },
): Promise<string> {
  return encodeToken({
    ...token,
    authority: certificateFingerprint((await authorityIn(store)).certificate),
    hosts: token.hosts.slice(0, MAX_HOSTS).map((host) => new URL(etcdUrl(host, JOIN_PORT)).host),
  });
}

/** Returns a new token for the next 24 hours. */
export async function createToken(
  store: Store,
  { cluster }: Membership,
  hosts: readonly string[],
): Promise<string> {
  const secret = newSecret();
  await store.put(SECRETS + certificateFingerprint(secret), {
    expires: Date.now() + TOKEN_MS,
  } satisfies StoredToken);
  return tokenText(store, { cluster, secret, hosts });
}

/** Makes all tokens invalid, or all but the lasting ones. */
export async function revokeTokens(store: Store, { keepsLasting = false } = {}): Promise<void> {
  for (const { key, value } of await store.list(SECRETS))
    if (!keepsLasting || (value as StoredToken).lasting === undefined) await store.delete(key);
}

/**
 * Rejects with UserError JOIN_REFUSED unless a secret is that of a valid token.
 * @error JOIN_REFUSED The cluster does not admit this host. An ordinary token is valid for 24 hours, and evicting any host makes
 * it invalid; run `weir cluster token` on a host of the cluster for a new one. If another host has the same
 * name, set `node-name` on this one. The name and the address of a host that is switched off stay reserved; if that
 * host is lost for good, join with `--replace`.
 */
export async function requireToken(store: Store, secret: string): Promise<StoredToken> {
  const found = await store.get(SECRETS + certificateFingerprint(secret));
  if (found === undefined)
    throw new UserError(
      'JOIN_REFUSED',
      'the token is not valid; run `weir cluster token` there for a new one, or `weir cluster token create` for a lasting one',
    );
  const expired = tokenExpiry((found.value as { expires?: number } | undefined)?.expires ?? 0, 'that host');
  if (expired !== undefined)
    throw new UserError(
      'JOIN_REFUSED',
      `${expired}; run \`weir cluster token\` there for a new one, or if it is new, correct the clocks of the cluster's hosts`,
    );
  return found.value as StoredToken;
}

export function nameIsTaken(name: string): UserError {
  return new UserError(
    'JOIN_REFUSED',
    `the cluster has a host ${name} already; start the agent with --node-name`,
  );
}

/**
 * Admits a host with a valid token. Rejects with UserError JOIN_REFUSED. This does not reserve the name, because the join
 * may still fail. If several hosts are admitted with one name, `prepare` (open-cluster.ts) accepts only the first. `urls`
 * are the client URLs of etcd, and `names` the hosts that run now.
 */
export async function admit(
  store: Store,
  { secret, name, address, request, isReturn, isTemporary }: JoinRequest,
  { urls, names }: { urls: string[]; names: readonly string[] },
): Promise<Admission> {
  const { lasting } = await requireToken(store, secret);
  // Such a host would run etcd, which the next scale-in would then take away.
  if (lasting?.temporarySeconds !== undefined && isTemporary !== true)
    throw new UserError(
      'JOIN_REFUSED',
      'the token is for temporary hosts, which needs a newer weir on this one',
    );
  if (isReturn === true && (await store.get(SILENT + name)) === undefined)
    throw new UserError('JOIN_REFUSED', 'it was evicted on purpose, or replaced');
  if (names.includes(name)) throw nameIsTaken(name);
  // A host that is switched off is not in `names`, but still has its block of identity numbers.
  if (await hasBlock(store, name))
    throw new UserError(
      'JOIN_REFUSED',
      `the cluster has a host ${name} that does not run; if it is lost, run \`weir cluster evict ${name}\` and \`weir cluster token\` on another one`,
    );
  // An earlier host with this name may have been evicted. That mark would make the new host leave again.
  await readmit(store, name);
  const authority = await authorityIn(store);
  const { signRequest } = await loadSigning();
  const certificate = await signRequest(authority, request, { name, addresses: [address] });
  await recordCertificate(store, name, certificate);
  return { certificate, urls };
}

/**
 * Returns a host's certificate with a new expiry date. The caller need not prove anything, because the result is
 * useless without the host's key. Rejects with UserError JOIN_REFUSED unless the cluster has issued and recorded the
 * certificate, and has not revoked it.
 */
export async function extend(store: Store, certificate: string): Promise<string> {
  const [parsed, authority] = [new X509Certificate(certificate), await authorityIn(store)];
  if (
    !parsed.verify(new X509Certificate(authority.certificate).publicKey) ||
    !(await isRecorded(store, parsed))
  )
    throw new UserError(
      'JOIN_REFUSED',
      'the cluster does not know its certificate; run `weir cluster leave --force`, and join again',
    );
  return (await loadSigning()).extendCertificate(authority, certificate);
}
