import { UserError } from '../../base/core/index.ts';
import { isBackup, rulesOfBackup } from './backup.ts';
import { readDocuments, readJson } from './document.ts';
import type { Field } from './field.ts';
import { isCompose, parseCompose } from './compose.ts';
import { isKubernetesObject, parseKubernetesObject } from './kubernetes-object.ts';
import { type Dialect, parseRule } from './rule.ts';
import { parseSelector } from './selector.ts';
import type { Rule } from '../rule.ts';

const PLAIN: Dialect = { subject: parseSelector, peer: parseSelector };

/** Rules of the last files in JSON, by their text: most imports repeat most of the rules. */
let known = new Map<string, Rule[]>();
const MAX_KNOWN = 2000;

/**
 * Parses a policy file: JSON or YAML with rules, Kubernetes policy objects, a Compose file with rules, or a backup of a
 * cluster. Keys are case-insensitive.
 * Throws UserError POLICY_INVALID for the first error: `file:line:column: path: problem; hint`.
 */
export function parsePolicy(text: string, file: string): Rule[] {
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

function parseRoot(root: Field): Rule[] {
  if (isBackup(root)) return rulesOfBackup(root).map((rule) => parseRule(rule, PLAIN));
  const parsed = new Map<string, Rule[]>();
  const rules = (root.isObject() ? [root] : root.list()).flatMap((field) => {
    const text = field.json();
    if (text === undefined) return parseObject(field);
    const own = known.get(text) ?? parseObject(field);
    known.delete(text); // equal rules of a file are different objects
    parsed.set(text, own);
    return own;
  });
  known = new Map(known.size > MAX_KNOWN ? parsed : [...known, ...parsed]);
  return rules;
}

function parseObject(field: Field): Rule[] {
  if (isKubernetesObject(field)) return parseKubernetesObject(field);
  return isCompose(field) ? parseCompose(field) : [parseRule(field, PLAIN)];
}
