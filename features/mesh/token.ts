/**
 * Encodes and decodes the token that `weir mesh token` prints, and that another cluster passes to `weir mesh connect`.
 * It has this cluster's name and range, a secret, and the addresses of some hosts. It is accepted only on the mesh's
 * TCP port. It has the form "weirmesh1-BODY.CHECKSUM", where BODY is a JSON list in base64url. The checksum only
 * detects a damaged copy.
 */
import { createHash } from 'node:crypto';
import { UserError } from '../../base/core/index.ts';
import { MESH_TOKEN_PREFIX as PREFIX, type MeshMember } from '../../cluster/index.ts';
import { parseAddresses, parseMember } from './member.ts';

/** What the cluster that has made a token stores under its id. */
export interface StoredToken {
  secret: string;
  /** Milliseconds since 1970. */
  expires: number;
}

export interface Token extends MeshMember, StoredToken {
  id: string;
  /** The addresses of some hosts of the token's cluster. */
  addresses: string[];
}

const CHECK_LENGTH = 8;
const FORM = new RegExp(`${PREFIX}([\\w-]+)\\.([0-9a-f]{${CHECK_LENGTH}})`);
/** Matches a token of `weir cluster join`, for a more helpful error. */
const JOIN_TOKEN = /weir1-[\w-]{20}/;

function tokenChecksum(body: string): string {
  return createHash('sha256').update(body).digest('hex').slice(0, CHECK_LENGTH);
}

export function encodeToken({ name, cidr, id, secret, expires, addresses }: Token): string {
  const body = Buffer.from(JSON.stringify([name, cidr, id, secret, expires, addresses])).toString(
    'base64url',
  );
  return `${PREFIX}${body}.${tokenChecksum(body)}`;
}

/** Finds the token in a pasted text, which may have line breaks anywhere. Throws UserError TOKEN_INVALID. */
export function decodeToken(pasted: string): Token {
  const text = pasted.replace(/[\s\\]+/g, '');
  const [, body = '', checksum] = FORM.exec(text) ?? [];
  const token = checksum === tokenChecksum(body) ? readToken(body) : undefined;
  if (token !== undefined) return token;
  const hint = 'copy the whole line that `weir mesh token` prints in the other cluster';
  if (text.includes(PREFIX))
    throw new UserError('TOKEN_INVALID', 'the token is incomplete or changed', { hint });
  const message = JOIN_TOKEN.test(text)
    ? 'this is a token for `weir cluster join`, not for a mesh'
    : 'this is not a token of a mesh';
  throw new UserError('TOKEN_INVALID', message, { hint });
}

function readToken(body: string): Token | undefined {
  try {
    const parts: unknown[] = JSON.parse(Buffer.from(body, 'base64url').toString());
    const [name, cidr, id, secret, expires, hosts] = parts;
    const addresses = parseAddresses(hosts);
    if (typeof id !== 'string' || !/^\w{1,64}$/.test(id) || typeof secret !== 'string') return undefined;
    if (typeof expires !== 'number' || Number.isNaN(new Date(expires).getTime())) return undefined;
    if (addresses.length === 0) return undefined;
    return { ...parseMember({ name, cidr }), id, secret, expires, addresses };
  } catch {
    return undefined; // the body is not a JSON list, or has no valid name and range
  }
}
