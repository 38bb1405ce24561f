/** Parses where a secret goes: its DNS names and its header. */
import { isIP } from 'node:net';
import { getDomain } from 'tldts';
import { exampleOf, FRAMING, isPeerName } from '../policy/index.ts';
import { invalidSecret, PLACEHOLDER, type Secret } from './secret.ts';

const MAX_NAMES = 64;
const MAX_HEADER = 1024;
const EXAMPLE = "write --header 'Authorization: Bearer {}'";

/** Each text is a list with commas or spaces. Throws UserError SECRET_INVALID. */
export function parseNames(texts: readonly string[]): string[] {
  const items = texts.flatMap((text) => text.split(/[\s,]+/)).filter((item) => item !== '');
  if (items.length === 0 || items.length > MAX_NAMES)
    throw invalidSecret(`--for needs 1 to ${MAX_NAMES} DNS names`, 'write --for api.example.com');
  const place = (at: number): string => (items.length === 1 ? '--for' : `item ${at + 1} of --for`);
  return [...new Set(items.map((item, at) => parseName(item, place(at))))];
}

function parseName(text: string, where: string): string {
  const name = text.toLowerCase().replace(/:443$/, '').replace(/\.$/, '');
  if (isIP(name.replace(/^\[|\]$|\/\d+$/g, '')) !== 0)
    throw invalidSecret(`${where} is an address`, "write the DNS name that is in the server's certificate");
  if (/[/?@]/.test(name))
    throw invalidSecret(`${where} is a URL`, 'write only the name, such as api.example.com');
  if (/:\d+$/.test(name))
    throw invalidSecret(`${where} has a port`, 'a secret goes only to port 443: write only the name');
  if (matchesOtherOwners(name))
    throw invalidSecret(
      `${where} matches the sites of other owners`,
      'write a name such as api.example.com, or a pattern below one domain, such as *.example.com',
    );
  if (name.length > 253 || name.endsWith('.') || !isPeerName(exampleOf(name)))
    throw invalidSecret(`${where} is not a DNS name`, 'write a name such as api.example.com, in ASCII');
  return name;
}

/** Whether a wildcard stands where anyone can get a name, as in `*.co.uk` or `*.github.io`. */
export function matchesOtherOwners(pattern: string): boolean {
  if (!pattern.includes('*')) return false;
  const domain = getDomain(exampleOf(pattern), { allowPrivateDomains: true, extractHostname: false });
  return domain === null || !pattern.endsWith(`.${domain}`);
}

/** Parses `Name: text {}`. Throws UserError SECRET_INVALID. */
export function parseHeader(text: string): NonNullable<Secret['header']> {
  const [, name, template = ''] = /^([-\w!#$%&'*+.^`|~]+) *:(.*)$/s.exec(text.trim()) ?? [];
  if (name === undefined) throw invalidSecret('--header does not start with a name and a colon', EXAMPLE);
  if (['host', ...FRAMING].includes(name.toLowerCase()))
    throw invalidSecret(
      `the header ${name} controls how a request is sent, and cannot hold a secret`,
      EXAMPLE,
    );
  if (template.split(PLACEHOLDER).length !== 2)
    throw invalidSecret(`--header must contain ${PLACEHOLDER} once, in place of the value`, EXAMPLE);
  if (text.length > MAX_HEADER || !/^[ -~]+$/.test(template.trim()))
    throw invalidSecret(`--header must be one line of at most ${MAX_HEADER} ASCII characters`, EXAMPLE);
  return { name, template: template.trim() };
}
