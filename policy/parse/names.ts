/**
 * Parses the DNS names and patterns in a policy file: those of `toFQDNs`, of DNS rules and of `serverNames`. It
 * converts them to one canonical form, so that they can be compared with the names in DNS queries and TLS handshakes. A
 * `Field` is a value of the file; its `fail` throws an error with the file's line.
 */
import { asciiName } from '../../base/core/index.ts';
import { type Field, quote } from './field.ts';
import type { NameSelector } from '../rule.ts';
import { members } from './shape.ts';

/** The valid characters of one DNS label. */
const NAME = /^[-a-z0-9_]+$/;
const PATTERN = /^[-a-z0-9_*]+$/;
const MAX_LENGTH = 253;

/** Parses `{matchName}` or `{matchPattern}`. */
export function parseNameSelector(field: Field): NameSelector {
  const { matchName, matchPattern } = members(field, { known: ['matchName', 'matchPattern'] });
  if (matchName !== undefined && matchPattern === undefined)
    return {
      matchName: parseText(
        matchName,
        NAME,
        'write a name such as api.example.com; patterns need matchPattern',
      ),
    };
  if (matchPattern !== undefined && matchName === undefined)
    return { matchPattern: parseText(matchPattern, PATTERN, 'write a pattern such as *.example.com') };
  return field.fail('needs either matchName or matchPattern', 'write {matchName: api.example.com}');
}

export function parseServerName(field: Field): string {
  return parseText(field, PATTERN, 'write a name such as api.example.com or *.example.com');
}

function parseText(field: Field, valid: RegExp, hint: string): string {
  const text = canonicalName(field.text());
  if (text.length <= MAX_LENGTH && text.split('.').every((label) => valid.test(label))) return text;
  return field.fail(`${quote(text)} is not a DNS name`, hint);
}

/** Returns a DNS name in ASCII, in lower case, and without the dot at the end. */
export function canonicalName(text: string): string {
  return asciiName(text).toLowerCase().replace(/\.$/, '');
}
