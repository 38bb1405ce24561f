/** Parses large policy files in a thread, because the main thread answers DNS queries and Docker's calls. */
import { once } from 'node:events';
import { setImmediate } from 'node:timers/promises';
import { Worker } from 'node:worker_threads';
import { type api, KeyedLock, UserError } from '../../base/core/index.ts';
import { compile, type Rule } from '../../policy/index.ts';
import type { ParseResult } from './parse-thread.ts';

/** A policy file, with its rules if it is parsed already. */
export interface PolicyFile extends api.PolicySource {
  rules?: Rule[];
}

/** Characters that take about as long to parse as a thread takes to start. */
const LARGE = 64 * 1024;
/** With YAML anchors, a small file can stand for a large one. */
const ANCHOR = /(^|[\s[{,])&\S/;
/** Rules processed per batch before yielding to other tasks. */
const BATCH = 200;
/** A thread needs up to a hundred times the size of its files as memory, so only one runs at a time. */
const threads = new KeyedLock();

/** Returns large files with their rules, and small ones unchanged. Throws UserError POLICY_INVALID. */
export async function parseIfLarge(files: api.PolicySource[]): Promise<PolicyFile[]> {
  const size = files.reduce((sum, { text }) => sum + text.length, 0);
  if (size < LARGE && !files.some(({ text }) => ANCHOR.test(text))) return files;
  const result = await threads.run('', () => parseInThread(files));
  if ('code' in result) throw new UserError(result.code, result.message);
  const parsed: PolicyFile[] = [];
  for (const [at, file] of files.entries())
    parsed.push({ ...file, rules: await decode(result.files[at] ?? []) });
  return parsed;
}

async function parseInThread(files: api.PolicySource[]): Promise<ParseResult> {
  const thread = new Worker(new URL('./parse-thread.js', import.meta.url), { workerData: files });
  const [result] = (await once(thread, 'message')) as [ParseResult];
  return result;
}

/** Also compiles the rules. `compile` keeps the result for each rule, so that the import has less to do in one step. */
async function decode(texts: readonly string[]): Promise<Rule[]> {
  const rules: Rule[] = [];
  for (let at = 0; at < texts.length; at += BATCH) {
    const batch = texts.slice(at, at + BATCH).map((text) => JSON.parse(text) as Rule);
    compile(batch);
    rules.push(...batch);
    await setImmediate();
  }
  return rules;
}
