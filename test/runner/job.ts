/** Starts a job, which is one process of test files, and reads its results. job-main.ts is the other end. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';

export interface FileResult {
  path: string;
  /** The titles of the tests that have passed. */
  passed: string[];
  skipped: { title: string; reason: string }[];
  failed: { title: string; error: string }[];
  seconds: number;
}

/**
 * Starts a line of standard output that has a `FileResult` as JSON. A job may run in an emulated machine, whose console is
 * its only connection to the runner.
 */
export const RESULT_MARK = 'result of a test file: ';

export interface JobOptions {
  /** The checkout. */
  root: string;
  env: NodeJS.ProcessEnv;
  /** A command that runs the job, such as scripts/run-kernel with its argument. */
  wrapper: readonly string[];
  /** The job fails after this time. */
  limitMinutes: number;
  /** If set, only the tests whose titles match this regular expression run. */
  title: string | undefined;
  print: (line: string) => void;
}

const MAIN = fileURLToPath(new URL('./job-main.js', import.meta.url));

export function emptyResult(path: string): FileResult {
  return { path, passed: [], skipped: [], failed: [], seconds: 0 };
}

/** Runs test files in one process. Returns a result for each of them, also if the process has crashed. */
export async function runJob(paths: readonly string[], options: JobOptions): Promise<FileResult[]> {
  const { root, env, wrapper, limitMinutes, title, print } = options;
  const command = [...wrapper, 'node', MAIN, String(limitMinutes), title ?? '', ...paths];
  // The job ends with the runner. It must not take itself for a part of the test that may have started the runner.
  const child = spawn('setpriv', ['--pdeathsig', 'TERM', ...command], {
    cwd: root,
    env: { ...env, NODE_TEST_CONTEXT: undefined },
    stdio: ['ignore', 'pipe', 'pipe'],
  });
  const results: FileResult[] = [];
  createInterface(child.stderr).on('line', print);
  createInterface(child.stdout).on('line', (line) => {
    if (line.startsWith(RESULT_MARK)) results.push(JSON.parse(line.slice(RESULT_MARK.length)) as FileResult);
    else print(line);
  });
  const [code, signal] = (await once(child, 'close')) as [number | null, string | null];
  const failed = [
    { title: 'the job', error: `it has ended without a result (${signal ?? `exit code ${code}`})` },
  ];
  return paths.map((path) => results.find((each) => each.path === path) ?? { ...emptyResult(path), failed });
}
