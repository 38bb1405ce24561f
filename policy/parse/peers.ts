/**
 * Parses the peers in a policy file that are not selected by labels: entities (built-in peers such as `world` or
 * `host`), named sets of addresses (the lists of `weir block`), and CIDRs.
 */
import {
  CidrError,
  addressBits,
  ipFamily,
  cidrContains,
  parseCidr,
  prefixAround,
  tryAddress,
} from '../../base/core/index.ts';
import { type Field, quote } from './field.ts';
import { suggest } from '../nearest-name.ts';
import { type CidrRange, ENTITIES, type Entity } from '../rule.ts';
import { members } from './shape.ts';

const MAPPED_IPV4 = /^::ffff:([\d.]+|[\da-f]+:[\da-f]+)$/;
const UNSUPPORTED = { cidrgroupref: 'CIDR groups are', cidrgroupselector: 'CIDR groups are' };

export function parseEntity(field: Field): Entity {
  const text = field.text();
  const entity = ENTITIES.find((name) => name === text);
  if (entity !== undefined) return entity;
  return field.fail(`${quote(text)} is not an entity`, suggest(text, ENTITIES));
}

export function parseSetName(field: Field): string {
  const text = field.text();
  return /^[a-z\d][\w.-]{0,62}$/i.test(text)
    ? text
    : field.fail(`${quote(text)} is not the name of a set`, 'write a name that weir block list shows');
}

/** Returns a canonical CIDR. An address without prefix length becomes /32 or /128. */
export function parseCidrText(field: Field): string {
  const text = field.text();
  // The datapath stores IPv4 addresses in this form, so both would have the same map key.
  if (MAPPED_IPV4.test(tryAddress(text.split('/')[0] ?? '') ?? '')) {
    return field.fail(`${quote(text)} is an IPv4-mapped IPv6 address`, 'write it as IPv4');
  }
  return tryCidr(field, text).text;
}

/** Parses a CIDR that may have host bits, as Kubernetes allows, and clears them. */
export function parseLooseCidr(field: Field): string {
  const [, text = '', length] = /^(.+)\/(\d{1,3})$/.exec(field.text()) ?? [];
  const address = tryAddress(text);
  if (address === undefined || MAPPED_IPV4.test(address) || Number(length) > addressBits(ipFamily(address)))
    return parseCidrText(field);
  return prefixAround(address, Number(length)).text;
}

export function parseCidrRange(field: Field, read = parseCidrText): CidrRange {
  const parts = members(field, { known: ['cidr', 'except'], unsupported: UNSUPPORTED });
  if (parts.cidr === undefined) return field.fail('has no cidr', 'write {cidr, except}');
  const cidr = read(withLength(parts.cidr));
  if (parts.except === undefined) return { cidr };
  return { cidr, except: parts.except.list().map((except) => parseExcept(except, cidr, read)) };
}

function parseExcept(field: Field, cidr: string, read: (field: Field) => string): string {
  const except = read(withLength(field));
  if (cidrContains(parseCidr(cidr), parseCidr(except))) return except;
  return field.fail(`${except} is not within ${cidr}`, 'except must be inside cidr');
}

function withLength(field: Field): Field {
  const text = field.text();
  const single = `${text}/${text.includes(':') ? 128 : 32}`;
  if (!text.includes('/'))
    field.fail(`${quote(text)} has no prefix length`, `write ${quote(single)}, address/length`);
  return field;
}

function tryCidr(field: Field, text: string): ReturnType<typeof parseCidr> {
  try {
    return parseCidr(text);
  } catch (error) {
    if (!(error instanceof CidrError)) throw error;
    return field.fail(`${quote(text)} ${error.problem}`, error.remedy);
  }
}
