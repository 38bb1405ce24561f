/**
 * The worker thread that parses large policy files, so that the agent's main thread can keep answering DNS queries and
 * Docker's calls. large-files.ts starts it with the files as `workerData`. It sends one `ParseResult` and ends.
 */
import { parentPort, workerData } from 'node:worker_threads';
import { type api, UserError } from '../../base/core/index.ts';
import { parsePolicy } from '../../policy/index.ts';

/**
 * The rules of each file, or the first error. Each rule is a JSON text, so that the receiver can decode them in
 * batches.
 */
export type ParseResult = { files: string[][] } | { code: string; message: string };

function parseAll(files: readonly api.PolicySource[]): ParseResult {
  try {
    return {
      files: files.map(({ name, text }) => parsePolicy(text, name).map((rule) => JSON.stringify(rule))),
    };
  } catch (error) {
    if (error instanceof UserError) return { code: error.code, message: error.message };
    throw error;
  }
}

// oxlint-disable-next-line unicorn/require-post-message-target-origin -- a thread has no origin
parentPort?.postMessage(parseAll(workerData as api.PolicySource[]));
