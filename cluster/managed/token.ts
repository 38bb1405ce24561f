/**
 * Tokens for joining a cluster. A token contains addresses of hosts, the fingerprint of the cluster's authority, and a
 * secret. `weir cluster token` prints one, and `weir cluster join` takes it. The fingerprint authenticates the cluster to
 * the new host, and the secret authenticates the new host to the cluster.
 */
import { createHash } from 'node:crypto';
import { UserError } from '../../base/core/index.ts';

export interface Token {
  /** Name of the cluster. */
  cluster: string;
  /** Addresses of hosts that accept others, such as "192.0.2.7:2481". */
  hosts: string[];
  /** Fingerprint of the cluster's certificate authority. */
  authority: string;
  /** Proves the right to join. */
  secret: string;
  /** Set for a lasting token. With `temporarySeconds`, its hosts join as temporary. */
  lasting?: { temporarySeconds?: number };
}

const PREFIX = 'weir1-';
/** The prefix of the tokens with which clusters connect to each other. */
export const MESH_PREFIX = 'weirmesh1-';

export function encodeToken({ cluster, hosts, authority, secret, lasting }: Token): string {
  const parts = [cluster, hosts, authority, secret, ...(lasting ? [lasting.temporarySeconds ?? 0] : [])];
  return PREFIX + Buffer.from(JSON.stringify(parts)).toString('base64url');
}

/**
 * Throws UserError TOKEN_INVALID.
 * @error TOKEN_INVALID `weir cluster join` or `weir mesh connect` cannot use the token. It was copied incompletely, is
 * meant for the other of these two commands, or is a mesh token of this same cluster. A mesh token also becomes invalid
 * after 24 hours, and when the cluster that made it evicts a host, changes its name or range, or runs
 * `weir mesh token --rotate`. Get a new one with `weir cluster token` or `weir mesh token`.
 */
export function decodeToken(text: string): Token {
  const invalid = new UserError('TOKEN_INVALID', 'this is not a join token', {
    hint: 'copy the whole line that `weir cluster token` prints',
  });
  if (text.startsWith(MESH_PREFIX))
    throw new UserError('TOKEN_INVALID', 'this is a token for `weir mesh connect`, not a join token', {
      hint: 'to add this host to that cluster, run `weir cluster token` there',
    });
  if (!text.startsWith(PREFIX)) throw invalid;
  try {
    const parts: unknown = JSON.parse(Buffer.from(text.slice(PREFIX.length), 'base64url').toString());
    const [cluster, hosts, authority, secret, seconds] = parts as [string, string[], string, string, unknown];
    const lasting = typeof seconds === 'number' && {
      lasting: seconds > 0 ? { temporarySeconds: seconds } : {},
    };
    const texts = [cluster, authority, secret, ...hosts];
    if (texts.every((part) => typeof part === 'string' && part !== ''))
      return { cluster, hosts, authority, secret, ...lasting };
  } catch {
    // not JSON, or without a list of hosts
  }
  throw invalid;
}

/** Returns the fingerprint of a certificate or a secret. */
export function certificateFingerprint(text: string): string {
  return createHash('sha256').update(text).digest('hex');
}

/**
 * Returns why a token has expired, with the current time, because the clock may be wrong. `host` is how the message
 * refers to this host, and `expires` is in ms since 1970. Returns undefined if the token has not expired.
 */
export function tokenExpiry(expires: number, host: string): string | undefined {
  if (expires > Date.now()) return undefined;
  const [end, now] = [new Date(expires), new Date(Date.now())].map((date) => date.toISOString());
  return `the token has expired at ${end} by the clock of ${host}, which shows ${now}`;
}
