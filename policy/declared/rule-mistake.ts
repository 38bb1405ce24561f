/** Finds the items of `weir.egress` and `weir.ingress` that cannot mean what they say, and spells them correctly. */
import { HTTPS, withoutPort } from '../parse/ports.ts';
import { respellPath } from './path-spelling.ts';
import { parseItem, type PeerItem } from './peer-text.ts';
import { splitRequest } from './request-text.ts';

export interface RuleMistake {
  message: string;
  /** Contains the corrected item. */
  hint: string;
}

const METHOD = '(?:GET|HEAD|POST|PUT|PATCH|DELETE|OPTIONS)';
const METHODS = String.raw`${METHOD}(?:\s*[|,\s]\s*${METHOD})*|ANY|ALL|\*`;
const HOST = String.raw`\[[\da-f:.]+\]|[\w*][-\w.*]*`;
/** A peer and a request, with the parts of a URL and the methods in any usual order. */
const LOOSE = new RegExp(
  String.raw`^(?:(?<before>${METHODS})\s+)?(?:(?<scheme>https?)://)?(?<host>${HOST})(?::(?<port>\d+))?` +
    String.raw`(?<joined>/\S*)?(?:\s+(?<after>${METHODS})(?=\s|$))?(?:\s+(?<path>\S+))?$`,
  'i',
);

/** Returns the mistake in an item that is valid. Returns undefined for a correct item, and for one that is refused. */
export function ruleMistake(item: string): RuleMistake | undefined {
  const parsed = parsedOrNot(item);
  if (parsed === undefined) return undefined;
  const [peer, request] = splitRequest(item);
  const [{ ports = [], rules = {} } = {}] = parsed.toPorts ?? [];
  if (rules.http === undefined) return misreadPeer(item, parsed);
  const { path = '' } = rules.http[0] ?? {};
  const { text, problems } = respellPath(path);
  const meant = request.slice(0, request.length - path.length) + text;
  if (parsed.name === undefined && ports.every((spec) => withoutPort(spec, HTTPS).length === 0))
    return {
      message: 'denies all HTTPS, because rules apply inside TLS only for DNS names',
      hint: `write ${peer} for all requests, or the site's name as in example.com:443 ${meant}`,
    };
  return problems.length === 0
    ? undefined
    : { message: problems.join(', and '), hint: `write ${peer} ${meant}` };
}

/** Any text with `=` is a valid label, and any word the name of a container. */
function misreadPeer(item: string, { endpoints }: PeerItem): RuleMistake | undefined {
  if (endpoints === undefined) return undefined;
  if (new RegExp(`^${METHOD}$`).test(item))
    return { message: 'is read as the name of a container', hint: `write HOST:443 GET|${item} in one item` };
  const meant = /^[^=]*\/[^=]*\?[^=]*=/.test(item) ? respellItem(item) : undefined;
  return meant === undefined
    ? undefined
    : { message: 'is read as a label key=value', hint: `write ${meant}` };
}

/** Returns the item that a URL or a request in another form is meant as, or undefined if that is not clear. */
export function respellItem(item: string): string | undefined {
  const { before, scheme, host, port, joined, after, path } = LOOSE.exec(item)?.groups ?? {};
  if (host === undefined || (before && after) || (joined && joined !== '/' && path)) return undefined;
  if (/^\/(tcp|udp|sctp|icmp|\d+)$/i.test(joined ?? '') && scheme === undefined) return undefined;
  const methods = (before ?? after ?? '').toUpperCase().replace(/^(ANY|ALL|\*)$/, '');
  const target = pathOf(path ?? (joined === '/' ? undefined : joined), host, before ?? after);
  if (target === undefined || (scheme ?? before ?? after ?? joined ?? path) === undefined) return undefined;
  const isSite = /^[^[]*\.[a-z][^.]*\.?$/i.test(host);
  const isTls = scheme === undefined ? isSite : scheme.toLowerCase() === 'https';
  const words = [`${host}:${port ?? (isTls ? 443 : 80)}`, methods.replaceAll(/[|,\s]+/g, '|'), target];
  const meant = words.filter((word) => word !== '').join(' ');
  return meant === item || parsedOrNot(meant) === undefined ? undefined : meant;
}

/** Returns undefined for a word that is no path. */
function pathOf(word: string | undefined, host: string, methods: string | undefined): string | undefined {
  if (word === undefined || /^\*+$/.test(word)) return '';
  const [, site, rest] = /^https?:\/\/([^/:]+)(?::\d+)?(.*)$/i.exec(word) ?? [];
  if (site !== undefined) return site === host ? respellPath(rest ?? '').text : undefined;
  if (word.startsWith('/')) return respellPath(word).text;
  return methods !== undefined && /^[\w-]+\//.test(word) ? respellPath(`/${word}`).text : undefined;
}

function parsedOrNot(item: string): PeerItem | undefined {
  try {
    return parseItem(item);
  } catch {
    return undefined;
  }
}
