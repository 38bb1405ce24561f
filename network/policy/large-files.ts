/**
 * Parses large policy files without blocking the agent, whose main thread must keep answering DNS queries and Docker's
 * calls. A worker thread parses the files (parse-thread.ts). The main thread then decodes the resulting rules in
 * batches, and lets other work run between them. Small files are parsed on the main thread.
 */
import { once } from 'node:events';
import { setImmediate } from 'node:timers/promises';
import { Worker } from 'node:worker_threads';
import { type api, KeyedLock, UserError } from '../../base/core/index.ts';
import { compile, containerNamesIn, type Rule } from '../../policy/index.ts';
import type { ParseResult } from './parse-thread.ts';

/** A policy file, with its rules if it is parsed already. */
export interface PolicyFile extends api.PolicySource {
  rules?: Rule[];
}

/**
 * The size, in characters, from which files are parsed in a thread. Parsing this much takes about as long as starting
 * one.
 */
const LARGE = 64 * 1024;
/** Matches a YAML anchor. With anchors, a small file can expand to a large one. */
const ANCHOR = /(^|[\s[{,])&\S/;
/** Rules processed per batch before yielding to other tasks. */
const BATCH = 200;
/**
 * With this many rules, each step of a policy change takes some milliseconds, so `pauseIfMany` yields between steps.
 */
const MANY = 1_000;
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

/** Lets other work run between two steps of a change, if these take long because of the number of rules. */
export async function pauseIfMany(rules: readonly Rule[]): Promise<void> {
  if (rules.length < MANY) return;
  // Two calls are needed: after an I/O callback, the first one resolves before the event loop polls again.
  await setImmediate();
  await setImmediate();
}

/**
 * Decodes rules in batches. It also calls the functions that cache their result for each rule, so that the import
 * blocks for less time later.
 */
async function decode(texts: readonly string[]): Promise<Rule[]> {
  const rules: Rule[] = [];
  for (let at = 0; at < texts.length; at += BATCH) {
    // The results of the next two calls are discarded. They only fill the caches.
    const batch = texts.slice(at, at + BATCH).map((text) => JSON.parse(text) as Rule);
    compile(batch);
    containerNamesIn(batch);
    rules.push(...batch);
    await setImmediate();
  }
  return rules;
}
