/**
 * Parses the options of `weir secret set` that say where an API key is sent. weir's proxy adds the key to containers'
 * requests, so these options decide who can get it. `--for` lists the destinations, as DNS names with ports and paths.
 * `--header`, `--basic` or `--query` gives the key's position in a request. For example:
 * `--for api.example.com/v1/.* --header 'Authorization: Bearer {}'`.
 *
 * A `where` parameter names an entry for errors, such as "entry 2 of --for". Errors do not quote the entry, because the
 * user could have put the key there by mistake.
 */
import { createRequire } from 'node:module';
import { isIP } from 'node:net';
import type * as Suffixes from 'tldts';
import { asciiName } from '../../base/core/index.ts';
import type { api } from '../../base/core/index.ts';
import { exampleName, FRAMING, IN_QUERY, isPeerName, SECRET_PORT } from '../../policy/index.ts';
import { parsePath } from './path.ts';
import { type Header, invalidSecret, PLACEHOLDER } from './secret.ts';

/** @limit secrets | destinations of one secret in `weir secret set --for` | The command fails (SECRET_INVALID). */
const MAX_NAMES = 64;
const MAX_HEADER = 1024;
/** Matches one entry of a list. A comma in `\,`, `[,]` or `{1,2}` is part of a pattern, not a separator. */
const ITEM = /(?:\\\S|\[[^\]\s]{1,200}\]|\{\d+,\d*\}|[^\s,])+/g;
const EXAMPLE = "write --header 'Authorization: Bearer {}'";

/**
 * Parses the values of `--for`, each a list with commas or spaces, into texts of the form NAME[:PORT][/PATH], which
 * `secretTarget` reads. Port 443 is left out. Throws UserError SECRET_INVALID.
 */
export function parseNames(texts: readonly string[]): string[] {
  const items = texts.flatMap(splitTargets);
  if (items.length === 0 || items.length > MAX_NAMES)
    throw invalidSecret(`--for needs 1 to ${MAX_NAMES} DNS names`, 'write --for api.example.com');
  const place = (at: number): string => (items.length === 1 ? '--for' : `entry ${at + 1} of --for`);
  return [...new Set(items.map((item, at) => parseTarget(item, place(at))))];
}

/**
 * Splits a list into entries. A path on its own belongs to the name before it, as in a rule. So `a.com/x,/y` gives
 * `a.com/x` and `a.com/y`.
 */
function splitTargets(text: string): string[] {
  const items: string[] = [];
  for (const word of text.match(ITEM) ?? []) {
    const last = items.at(-1);
    if (last === undefined || !word.startsWith('/')) items.push(word);
    else if (last.includes('/')) items.push(last.slice(0, last.indexOf('/')) + word);
    else items[items.length - 1] = last + word;
  }
  return items;
}

function parseTarget(text: string, where: string): string {
  const [, server = '', path] = /^([^/]*)(\/.*)?$/s.exec(text) ?? [];
  if (/^[a-z]+:\/\//i.test(text) || /[?@]/.test(server))
    throw invalidSecret(
      `${where} is a URL`,
      'write NAME[:PORT][/PATH] without https://, such as api.example.com',
    );
  if (/^(GET|HEAD|POST|PUT|PATCH|DELETE)\b[A-Z|]*$/.test(server))
    throw invalidSecret(`${where} is a method`, 'write NAME[:PORT][/PATH]; rules restrict methods');
  const [, name = server, digits = SECRET_PORT] = (isIP(server) === 0 && /^(.*):(\d+)$/.exec(server)) || [];
  return (
    parseName(name, where) +
    portText(Number(digits), where) +
    (path === undefined ? '' : parsePath(path, where))
  );
}

function portText(port: number, where: string): string {
  if (port < 1 || port > 65_535) throw invalidSecret(`${where} has no valid port`, 'write one of 1 to 65535');
  if (port === 80)
    throw invalidSecret(
      `${where} has port 80, but a secret is sent only in TLS`,
      "write the server's port for HTTPS",
    );
  return port === SECRET_PORT ? '' : `:${port}`;
}

function parseName(text: string, where: string): string {
  const name = asciiName(text).toLowerCase().replace(/\.$/, '');
  if (isIP(name.replace(/^\[|\]$/g, '')) !== 0)
    throw invalidSecret(`${where} is an address`, "write the DNS name that is in the server's certificate");
  if (matchesOtherOwners(name))
    throw invalidSecret(
      `${where} matches the sites of other owners`,
      'write a name such as api.example.com, or a pattern below one domain, such as *.example.com',
    );
  if (name.length > 253 || name.endsWith('.') || !isPeerName(exampleName(name)))
    throw invalidSecret(`${where} is not a DNS name`, 'write a name such as api.example.com');
  return name;
}

/** Returns whether a wildcard covers names that anyone can register, as `*.co.uk` and `*.github.io` do. */
export function matchesOtherOwners(pattern: string): boolean {
  if (!pattern.includes('*')) return false;
  // The library is loaded at its first use, because its list takes 1 MB.
  const { getDomain } = createRequire(import.meta.url)('tldts') as typeof Suffixes;
  const domain = getDomain(exampleName(pattern), { allowPrivateDomains: true, extractHostname: false });
  return domain === null || !pattern.endsWith(`.${domain}`);
}

/** Parses `Name: text {}`. Throws UserError SECRET_INVALID. */
export function parseHeader(text: string): Header {
  const [, name, template = ''] = /^([-\w!#$%&'*+.^`|~]+) *:(.*)$/s.exec(text.trim()) ?? [];
  if (name === undefined) throw invalidSecret('--header does not start with a name and a colon', EXAMPLE);
  // `FRAMING` has the headers that delimit a message or control its connection.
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

/** Returns the header for `--header`, `--basic` or `--query`; undefined without them. Throws UserError SECRET_INVALID. */
export function parseScheme({
  header,
  basic,
  query,
}: Pick<api.SecretSpec, 'header' | 'basic' | 'query'>): Header | undefined {
  if ([header, basic, query].filter((each) => each !== undefined).length > 1)
    throw invalidSecret('a secret has only one of --header, --basic and --query', 'set one secret for each');
  if (basic !== undefined && !/^[!-9;-~]{0,256}$/.test(basic))
    throw invalidSecret(
      '--basic is not the name of a user',
      'write the name alone; the password is the value',
    );
  if (query !== undefined && !/^[\w.-]{1,64}$/.test(query))
    throw invalidSecret(
      '--query is not the name of a parameter',
      'write the name alone, as in --query api_key',
    );
  if (basic !== undefined) return { name: 'Authorization', template: `Basic ${PLACEHOLDER}`, user: basic };
  if (query !== undefined) return { name: IN_QUERY + query, template: PLACEHOLDER };
  return header === undefined ? undefined : parseHeader(header);
}
