/** Keeps in a sandbox's rules.txt what the user allows later, by `--allow` or by `weir allow`, for its next starts. */
import { existsSync, writeFileSync } from 'node:fs';
import { readRuleFile } from '../cli/files.ts';
import { SavedSandbox } from './saved.ts';

/** Returns the text of a file of rules with these entries added. */
export function withRules(text: string, rules: readonly string[]): string {
  const known = text.split('\n').map((line) => line.trim());
  const added = [...new Set(rules.map((rule) => rule.trim()))].filter((rule) => !known.includes(rule));
  return added.length === 0 ? text : `${[text.trimEnd(), ...added].join('\n')}\n`;
}

export function withoutRules(text: string, rules: readonly string[]): string {
  return text
    .split('\n')
    .filter((line) => !rules.includes(line.trim()))
    .join('\n');
}

/**
 * Changes the rules of the sandbox with this container. Returns the path of their file; undefined for a container that is
 * not one of this user's `weir sandbox`. It writes in place, so that the file keeps its owner under sudo.
 */
export function changeKeptRules(container: string, change: (text: string) => string): string | undefined {
  const { rulesFile } = new SavedSandbox(container);
  if (!existsSync(rulesFile)) return undefined;
  writeFileSync(rulesFile, change(readRuleFile(rulesFile).text), { flush: true });
  return rulesFile;
}
