/**
 * Suggests what to write when an item of a label is written as a URL or in another common notation for a request. For
 * example, `GET https://api.example.com/users/{id}` becomes `api.example.com:443 GET /users/[^/]+`. The result only
 * appears in the hints of errors and warnings.
 */
import { respellPath } from './path-spelling.ts';
import { parseItem, type PeerItem } from './peer-text.ts';

export const METHOD = '(?:GET|HEAD|POST|PUT|PATCH|DELETE|OPTIONS)';
const METHODS = String.raw`${METHOD}(?:[|,\s]+${METHOD})*|ANY|ALL|\*`;
const HOST = String.raw`\[[\da-f:.]+\]|[\w*\u00c0-\uffff][-\w.*\u00c0-\uffff]*`;
/**
 * Matches a loosely written request. The method can come `before` or `after` the host, and the path can be `joined` to the
 * host as in a URL, or follow as a separate word (`path`).
 */
const LOOSE = new RegExp(
  String.raw`^(?:(?<before>${METHODS})\s+)?(?:(?<scheme>https?)://)?(?<host>${HOST})(?::(?<port>\d+))?` +
    String.raw`(?:/|(?<joined>/\S+))?(?:\s+(?<after>${METHODS})(?=\s|$))?(?:\s+(?<path>\S+))?$`,
  'i',
);
/** Matches items that are not requests: a peer alone, a peer with a protocol or a prefix length, or a label. */
const NO_REQUEST = /^[^\s/]*($|\/(tcp|udp|sctp|icmp|\d+)(\s|$)|\/\d+:\d|:\d+\/[a-z]+$)|^[^\s?]*=/i;

/**
 * Longer items are not examined: they can come from images, and the time for these patterns grows faster than the
 * length.
 */
const MAX_LENGTH = 1000;

/** Returns the valid item that the user probably meant; undefined if that is not clear, or is the item as written. */
export function respellItem(item: string): string | undefined {
  const parts = item.length > MAX_LENGTH || NO_REQUEST.test(item) ? undefined : LOOSE.exec(item)?.groups;
  const meant = parts && assembleItem(parts);
  return meant !== undefined && meant !== item && validItem(meant) !== undefined ? meant : undefined;
}

function assembleItem(parts: Partial<Record<string, string>>): string | undefined {
  const { before, scheme, host = '', port, joined, after, path } = parts;
  const methods = before ?? after;
  const target = respellWord(path ?? joined, host, methods);
  if (target === undefined || (before && after) || (joined && path)) return undefined;
  return [`${host}:${port ?? schemePort(scheme, host)}`, respellMethods(methods), target]
    .filter(Boolean)
    .join(' ');
}

function schemePort(scheme: string | undefined, host: string): number {
  const isTls = scheme === undefined ? validItem(host)?.name !== undefined : scheme.toLowerCase() === 'https';
  return isTls ? 443 : 80;
}

function respellMethods(text = ''): string {
  return /^(ANY|ALL|\*)$/i.test(text) ? '' : text.toUpperCase().replaceAll(/[|,\s]+/g, '|');
}

/**
 * Returns the path pattern for a word of the item: the empty text for all paths, and undefined if the word is not a path.
 */
function respellWord(
  word: string | undefined,
  host: string,
  methods: string | undefined,
): string | undefined {
  if (word === undefined || /^\*+$/.test(word)) return '';
  const [, site, rest = ''] = /^https?:\/\/([^/:]+)(?::\d+)?(.*)$/i.exec(word) ?? [];
  if (site !== undefined) return site === host ? respellPath(rest).text : undefined;
  if (word.startsWith('/')) return respellPath(word).text;
  return methods !== undefined && /^[\w-]+\//.test(word) ? respellPath(`/${word}`).text : undefined;
}

/** Parses an item; undefined if it is not valid. */
export function validItem(item: string): PeerItem | undefined {
  try {
    return parseItem(item);
  } catch {
    return undefined;
  }
}
