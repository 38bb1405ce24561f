/**
 * Finds the addresses, CIDRs and ranges ("entries") in a JSON file that the user passes to `weir block import`.
 * Publishers of block lists have no common JSON format. So this looks, at any depth, for arrays of addresses, and for
 * keys such as `ip` or `cidr`.
 */
import { isIpv4, type Prefix, tryAddressPrefix, tryPrefix } from '../prefix.ts';
import { ADDRESS_TITLE, invalidList, parseEntry } from './entry.ts';

const MAX_DEPTH = 32;
/** The keys for the two ends of a range, such as `start_ip` and `end_ip`. */
const FIRST = /^(?:first|start|from)(?:[_-]?ip)?$/i;
const LAST = /^(?:last|end|to)(?:[_-]?ip)?$/i;

/** Returns the prefixes in a document, or undefined if the text is not JSON. Throws UserError BLOCK_LIST_INVALID. */
export function entriesOfJson(text: string): Prefix[] | undefined {
  let document: unknown;
  try {
    document = JSON.parse(text);
  } catch {
    return undefined;
  }
  const prefixes = findEntries(document, 0);
  // Spamhaus publishes one object in each line, and describes the file in the last one
  if (prefixes.length > 0 || /^(?:\[\s*\]$|\{\s*"type":\s*"metadata")/.test(text)) return prefixes;
  throw invalidList(`the JSON has no address: ${text.slice(0, 50)}`, 'check the download');
}

function isEntry(value: unknown): value is string {
  return typeof value === 'string' && tryPrefix(value.split('-', 1)[0]!.trim()) !== undefined;
}

const isAddress = (value: unknown): value is string =>
  typeof value === 'string' && tryAddressPrefix(value) !== undefined;

function findEntries(value: unknown, depth: number): Prefix[] {
  if (typeof value !== 'object' || value === null || depth > MAX_DEPTH) return [];
  return Array.isArray(value) ? inArray(value, depth) : inObject(Object.entries(value), depth);
}

/** Finds the entries in an array. If one string is an entry, all must be. An array of address pairs is a list of ranges. */
function inArray(items: unknown[], depth: number): Prefix[] {
  const hasEntries = items.some(isEntry);
  const areRanges = items.every((item) => Array.isArray(item) && item.length === 2 && item.every(isAddress));
  return items.flatMap((item) => {
    if (areRanges) return parseEntry(String(item).replace(',', '-'));
    return hasEntries && typeof item === 'string' ? parseEntry(item) : findEntries(item, depth + 1);
  });
}

/**
 * Finds the entries in an object. Takes only the first of each family, because further addresses describe that entry,
 * such as its network or its reporter.
 */
function inObject(members: [string, unknown][], depth: number): Prefix[] {
  const [first, last] = [FIRST, LAST].map((title) => members.find(([key]) => title.test(key))?.[1]);
  if (isAddress(first) && isAddress(last)) return parseEntry(`${first}-${last}`);
  const direct = members.flatMap(([key, value]) =>
    ADDRESS_TITLE.test(key) && typeof value === 'string' && /^[\da-f]*[.:][-\da-f.:/ ]*$/i.test(value)
      ? [parseEntry(value)]
      : [],
  );
  if (direct.length === 0) return members.flatMap(([, value]) => findEntries(value, depth + 1));
  // Take the first IPv4 entry, and the first IPv6 entry.
  return [true, false].flatMap(
    (wantsIpv4) => direct.find((prefixes) => isIpv4(prefixes[0]!) === wantsIpv4) ?? [],
  );
}
