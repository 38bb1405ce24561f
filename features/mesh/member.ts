/**
 * Checks the name, range and addresses of a cluster, whether a user has typed them or another cluster has sent them. A
 * `MeshMember` is such a cluster: its name in the mesh, and the IPv4 range of its mesh networks.
 */
import { cidrContains, parseCidr, tryAddress, UserError } from '../../base/core/index.ts';
import type { MeshMember } from '../../cluster/index.ts';

/** Matches one DNS label, because the name is part of DNS names such as "db.us.weir". */
const LABEL = /^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$/;
/**
 * The ranges in which a mesh range must lie. A public range would hide addresses of the internet from the containers of
 * the other cluster.
 */
const PRIVATE = ['10.0.0.0/8', '172.16.0.0/12', '192.168.0.0/16', '100.64.0.0/10', '198.18.0.0/15'];
const LONGEST_PREFIX = 24;
/** The maximum number of host addresses in a token, and in the record of a peer. */
const MAX_ADDRESSES = 8;

/** Returns the fields of a message, or none if it is not an object. */
export function messageFields(message: unknown): Partial<Record<string, unknown>> {
  return typeof message === 'object' && message !== null ? message : {};
}

/** Returns the name in lower case. Throws UserError MESH_NAME. */
export function parseName(text: unknown): string {
  const name = typeof text === 'string' ? text.toLowerCase() : '';
  if (LABEL.test(name)) return name;
  throw new UserError('MESH_NAME', `"${name.slice(0, 70)}" is not a valid name of a cluster`, {
    hint: 'use up to 63 letters, digits and inner hyphens, such as eu or us-east',
  });
}

/**
 * Throws UserError BAD_CIDR or MESH_RANGE.
 * @error MESH_RANGE The range of `weir mesh init NAME --cidr RANGE` is not IPv4, is too small, or has public addresses.
 * It must be a /24 or larger, such as 10.221.0.0/16, and lie inside 10.0.0.0/8, 172.16.0.0/12, 192.168.0.0/16,
 * 100.64.0.0/10 or 198.18.0.0/15.
 */
function parseRange(text: unknown): string {
  const cidr = parseCidr(typeof text === 'string' ? text.slice(0, 64) : '');
  const refuse = (why: string, hint: string): UserError =>
    new UserError('MESH_RANGE', `${cidr.text} cannot be the mesh range: ${why}`, { hint });
  if (cidr.family !== 4)
    throw refuse('it is not IPv4', 'use one such as 10.221.0.0/16; the IPv6 range is derived from the name');
  if (cidr.length > LONGEST_PREFIX)
    throw refuse('it is too small', `use at least a /${LONGEST_PREFIX}, better one such as 10.221.0.0/16`);
  if (!PRIVATE.some((range) => cidrContains(parseCidr(range), cidr)))
    throw refuse('it has public addresses', `use a part of ${PRIVATE.join(', ')}`);
  return cidr.text;
}

/** Throws UserError MESH_NAME, MESH_RANGE or BAD_CIDR. */
export function parseMember(value: unknown): MeshMember {
  const { name, cidr } = messageFields(value);
  return { name: parseName(name), cidr: parseRange(cidr) };
}

/** Returns the first valid addresses of a list, each once. */
export function parseAddresses(value: unknown): string[] {
  const items: unknown[] = Array.isArray(value) ? value : [];
  const valid = items.flatMap((item) => (typeof item === 'string' ? (tryAddress(item) ?? []) : []));
  return [...new Set(valid)].slice(0, MAX_ADDRESSES);
}

export function isSameMember(a: MeshMember, b: MeshMember): boolean {
  return a.name === b.name && a.cidr === b.cidr;
}
