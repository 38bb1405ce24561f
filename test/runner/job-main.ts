/**
 * job-main LIMIT_MINUTES TITLE FILE…: runs test files in one process with Node's test runner. Prints the runner's report,
 * and then the result of each file for job.ts.
 *
 * Node's runner starts a process for each file. To share one, the files become the suites of a generated module, which
 * imports them one after the other. The runner reports tests in their order, so each belongs to the suite that began last.
 */
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { SourceMap, type SourceMapPayload } from 'node:module';
import { tmpdir } from 'node:os';
import { dirname, join, resolve } from 'node:path';
import { finished } from 'node:stream/promises';
import { run } from 'node:test';
import { spec } from 'node:test/reporters';
import { inspect } from 'node:util';
import { emptyResult, RESULT_MARK } from './job.ts';
import { compiledPath } from './test-files.ts';

/** The lines of an error that the summary repeats. */
const ERROR_LINES = 12;
/** Long enough for the hooks that remove a file's hosts on a busy machine. */
const IDLE_MS = 120_000;

/** Replaces a position in dist/ by that in the source. `--enable-source-maps` would slow down the start of each file. */
function inSource(position: string, path: string, line: string, column: string): string {
  if (!existsSync(`${path}.map`)) return position;
  const map = new SourceMap(JSON.parse(readFileSync(`${path}.map`, 'utf8')) as SourceMapPayload);
  const origin = map.findOrigin(Number(line), Number(column));
  if (!('fileName' in origin)) return position;
  return `${join(dirname(path), origin.fileName)}:${origin.lineNumber}:${origin.columnNumber}`;
}

function describeError(error: unknown): string {
  const text = error instanceof Error && error.stack !== undefined ? error.stack : inspect(error);
  const lines = text.split('\n').slice(0, ERROR_LINES);
  return lines.map((line) => line.replace(/file:\/\/(\S+\.js):(\d+):(\d+)/, inSource)).join('\n');
}

/** Writes the module that runs several files, and returns its path. */
function writeSharedModule(paths: readonly string[]): string {
  const folder = mkdtempSync(join(tmpdir(), 'weir-job-'));
  process.on('exit', () => rmSync(folder, { recursive: true }));
  const suites = paths.flatMap((path, at) => [
    `process.env.WEIR_TEST_MORE_FILES = '${at < paths.length - 1 ? 'yes' : 'no'}';`,
    `await suite(${JSON.stringify(path)}, () => import(${JSON.stringify(resolve(compiledPath(path)))}));`,
  ]);
  // What one file has left open must not keep the results of the others waiting.
  const end = 'setTimeout(() => process.exit(), 30_000).unref();';
  const module = join(folder, 'shared.mjs');
  const guard = `import ${JSON.stringify(import.meta.resolve('./single-mocks.js'))};`;
  writeFileSync(module, ["import { suite } from 'node:test';", guard, ...suites, end].join('\n'));
  return module;
}

const [limitMinutes = '', title = '', ...paths] = process.argv.slice(2);
const isShared = paths.length > 1;
const entry = isShared ? writeSharedModule(paths) : resolve(compiledPath(paths[0]!));
const results = paths.map(emptyResult);
/** `--title` may select nothing of a file, whose end is then not reported. */
const expectsEnd = isShared || title === '';
/** The files whose end has not been reported. A process that exits early with 0 would otherwise pass. */
const unfinished = new Set(expectsEnd ? results : []);
const running = new Set<string>();
let current = results[0]!;

const stop = new AbortController();
process.on('SIGTERM', () => stop.abort());
setTimeout(
  () => {
    const where =
      [...running].filter((name) => name !== entry).join(' > ') || 'no test, so something is left open';
    stop.abort(new Error(`the job has taken more than ${limitMinutes} minutes, in ${where}`));
  },
  Number(limitMinutes) * 60_000,
).unref();

/** Ends a process that has a failure and runs no further test, because that test has left something open. */
const idle = setTimeout(() => {
  const isTesting = [...running].some((name) => name !== entry);
  if (!isTesting && current.failed.length > 0)
    stop.abort(new Error('the process does not end after its failure'));
  else idle.refresh();
}, IDLE_MS).unref();

/** Notes the end of a test or suite. Returns false if it only stands for a whole file. */
function noteEnd(name: string, milliseconds: number): boolean {
  if (name !== current.path) return name !== entry;
  current.seconds = milliseconds / 1000;
  unfinished.delete(current);
  return false;
}

const started = performance.now();
const tests = run({
  files: [entry],
  signal: stop.signal,
  ...(title === '' ? {} : { testNamePatterns: [title] }),
});
tests.on('test:dequeue', ({ name }) => running.add(name));
tests.on('test:complete', ({ name }) => {
  running.delete(name);
  idle.refresh();
});
tests.on('test:summary', ({ file }) => {
  if (!isShared && file !== undefined) unfinished.clear();
});
tests.on('test:start', ({ name }) => (current = results.find(({ path }) => path === name) ?? current));
tests.on('test:pass', ({ name, skip, details }) => {
  if (!noteEnd(name, details.duration_ms)) return;
  if (skip !== undefined)
    current.skipped.push({ title: name, reason: skip === true ? 'no reason' : String(skip) });
  else if (details.type !== 'suite') current.passed.push(name);
});
tests.on('test:fail', ({ name, details }) => {
  const title = noteEnd(name, details.duration_ms) ? name : 'outside its tests';
  const isRepeated = 'failureType' in details.error && details.error.failureType === 'subtestsFailed';
  if (isRepeated && current.failed.length > 0) return;
  const error = stop.signal.aborted
    ? (stop.signal.reason as unknown)
    : (details.error.cause ?? details.error);
  current.failed.push({ title, error: describeError(error) });
});
const report = tests.compose(new spec());
report.pipe(process.stdout);
await finished(report);

if (!isShared) current.seconds = (performance.now() - started) / 1000;
for (const { failed } of unfinished) {
  const error = 'the process has ended before the tests of this file, or it has none';
  if (failed.length === 0) failed.push({ title: 'outside its tests', error });
}
for (const result of results) console.log(`\n${RESULT_MARK}${JSON.stringify(result)}`);
