/**
 * The entry point for parsing a policy file, as `weir policy import` gets it. It recognizes the format of each document
 * and passes it on: plain rules in Cilium's format (rule.ts), Kubernetes objects (kubernetes-object.ts), a Compose file
 * (compose.ts), or a file of `weir cluster backup`.
 */
import { UserError } from '../../base/core/index.ts';
import type { Rule } from '../rule.ts';
import { isCompose, parseCompose } from './compose.ts';
import { readDocuments, readJson } from './document.ts';
import { type Field, quote, Source } from './field.ts';
import { isKubernetesObject, parseKubernetesObject } from './kubernetes-object.ts';
import { type Dialect, parseRule } from './rule.ts';
import { parseSelector } from './selector.ts';

/** How to read selectors in weir's own rules: as they are written, without translating keys. */
const PLAIN: Dialect = { subject: parseSelector, peer: parseSelector };
/** The format version of `weir cluster backup`. */
const VERSION = '1';
/** The key of the backup's entry that holds the rules. */
const KEY = 'policy/rules';

/** Caches the rules of recent JSON files by their text, because most imports repeat most of the rules. */
let known = new Map<string, Rule[]>();
const MAX_KNOWN = 2000;

/**
 * Parses a policy file: JSON or YAML with rules, Kubernetes policy objects, a Compose file with rules, or a backup of a
 * cluster. Keys are case-insensitive.
 * Throws UserError POLICY_INVALID for the first error: `file:line:column: path: problem; hint`.
 */
export function parsePolicy(text: string, file: string): Rule[] {
  refuseListing(text, file);
  // The fast JSON parser knows no positions. After an error, the YAML parser reads the text again to report the line.
  const json = readJson(text, file);
  if (json !== undefined) {
    try {
      return parseRoot(json);
    } catch (error) {
      if (!(error instanceof UserError)) throw error;
    }
  }
  return readDocuments(text, file).flatMap(parseRoot);
}

/** Refuses the output of `weir policy get`. It also has the rules of labels, which an import would make permanent. */
function refuseListing(text: string, file: string): void {
  const isListing =
    /^\{\s*"revision": ?\d+,\s*"rules"/.test(text) || /\]\r?\nRevision: \d+\s*$/.test(text.slice(-40));
  if (isListing)
    throw new Source(file).error(
      0,
      '$',
      'is the output of weir policy get, which also has the rules of labels; copy the rules that you want into a list',
    );
}

function parseRoot(root: Field): Rule[] {
  if (isBackup(root)) return rulesOfBackup(root).map((rule) => parseRule(rule, PLAIN));
  const parsed = new Map<string, Rule[]>();
  const rules = (root.isObject() ? [root] : root.list()).flatMap((field) => {
    const text = field.json();
    if (text === undefined) return parseObject(field);
    const fieldRules = known.get(text) ?? parseObject(field);
    known.delete(text); // Equal rules in one file must be different objects.
    parsed.set(text, fieldRules);
    return fieldRules;
  });
  known = new Map(known.size > MAX_KNOWN ? parsed : [...known, ...parsed]);
  return rules;
}

function parseObject(field: Field): Rule[] {
  if (isKubernetesObject(field)) return parseKubernetesObject(field);
  return isCompose(field) ? parseCompose(field) : [parseRule(field, PLAIN)];
}

/** Whether the document is a file of `weir cluster backup`. */
export function isBackup(field: Field): boolean {
  const names = field.names();
  return names.includes('cluster') && names.includes('entries');
}

/** Returns the rules of a backup. Its other entries are ignored. */
export function rulesOfBackup(backup: Field): Field[] {
  const version = findMember(backup, 'version');
  if (version !== undefined && version.numberOrText() !== VERSION)
    version.fail(
      `format version ${quote(version.numberOrText())} is not supported, only ${VERSION}`,
      'use the version of weir that wrote the backup',
    );
  const entries = findMember(backup, 'entries')?.list() ?? [];
  const entry = entries.find((each) => findMember(each, 'key')?.text() === KEY);
  const rules = findMember(findMember(entry, 'value'), 'rules');
  if (rules !== undefined) return rules.list();
  return backup.fail('the backup has no policy', `use one with rules in the entry ${KEY}`);
}

function findMember(field: Field | undefined, name: string): Field | undefined {
  return field?.entries().find(([key]) => key === name)?.[1];
}
