/**
 * Converts internationalized domain names to the ASCII form (Punycode) that DNS, TLS and HTTP carry. Without that, a
 * name that a user writes as `bücher.example` would never match the traffic.
 */
import { domainToASCII } from 'node:url';

const OUTSIDE_ASCII = /[^\0-\x7f]/;
/** Of ASCII, only these characters may be in a name. `domainToASCII` would cut a text at others, or decode them. */
const NAME = /^(?:[-\w.*]|[^\0-\x7f])+$/;
/** Matches a converted name with at least one dot, whose last label is not a number. A `*` is the wildcard of a pattern. */
const ASCII_NAME = /^[-\w.*]+\.[-\w*]*[a-z*][-\w*]*\.?$/;

const countStars = (text: string): number => text.split('*').length;

/**
 * Returns a name as a browser reads it (UTS #46): `Bücher.example` becomes `xn--bcher-kva.example`. A text that is in
 * ASCII, or that is no name, stays as it is, so that the caller's own checks accept or refuse it. That includes a pattern
 * such as `bü*.example`, because the encoded labels that it means have no common start.
 */
export function asciiName(text: string): string {
  if (!OUTSIDE_ASCII.test(text) || !NAME.test(text)) return text;
  const name = domainToASCII(text);
  const hasEncodedWildcard = name.split('.').some((label) => label.startsWith('xn--') && label.includes('*'));
  return ASCII_NAME.test(name) && !hasEncodedWildcard && countStars(name) === countStars(text) ? name : text;
}
