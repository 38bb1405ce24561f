/** Parses and prints the domain entries of block lists. */
import { domainToASCII } from 'node:url';
import { type DomainEntry, EXACT, EXCEPTION } from '../../names/index.ts';

const MAX_NAME = 253;
const NAME = /^(?:[\w-]{1,63}\.)*[a-z][a-z\d-]{1,62}$/;
/** Matches an address with a typing error, such as 192.0.2.xx. */
const NEARLY_ADDRESS = /^(?:\d+\.){3}(?:x+|[^.]*\d)$/;
/** AdGuard's rule for a whole name. Without the `^`, it would also match longer names. */
const RULE = /^(\|\|?)([^|^]+)(?:\^\|?|\|)(?:\$important)?$/;

/** Returns a name in the form of `DomainEntry`; undefined if the text is none. */
export function tryName(text: string): string | undefined {
  if (text.length > MAX_NAME + 1) return undefined;
  const isInternational = /[^ -~]/.test(text) && /^[\p{L}\p{M}\p{N}._-]+$/u.test(text);
  const ascii = isInternational ? domainToASCII(text) : text.toLowerCase();
  const name = ascii.endsWith('.') ? ascii.slice(0, -1) : ascii;
  return name.length <= MAX_NAME && NAME.test(name) && !NEARLY_ADDRESS.test(name) ? name : undefined;
}

/**
 * Parses `NAME`, `*.NAME`, `||NAME^` or `|NAME^`, each also after `@@`. A bare name gets `bareFlags`. It needs a dot,
 * so that a stray word does not block a top-level domain.
 */
export function tryDomainEntry(text: string, bareFlags = 0): DomainEntry | undefined {
  const exception = text.startsWith('@@') ? EXCEPTION : 0;
  const rest = exception === 0 ? text : text.slice(2);
  const [, anchor, inner = rest] = RULE.exec(rest) ?? /^(\*)\.(.+)$/.exec(rest) ?? [];
  const name = tryName(inner);
  if (name === undefined) return undefined;
  if (anchor === undefined) return name.includes('.') ? { name, flags: exception | bareFlags } : undefined;
  return { name, flags: exception | (anchor === '|' ? EXACT : 0) };
}

/** Returns an entry as `weir block add` and `delete` take it. */
export function domainText({ name, flags }: DomainEntry): string {
  const whole = name.includes('.') ? name : `||${name}^`;
  return `${flags & EXCEPTION ? '@@' : ''}${flags & EXACT ? `|${name}^` : whole}`;
}
