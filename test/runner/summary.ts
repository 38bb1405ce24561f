/** Collects the results of all steps and runs, and prints them at the end. */
import type { FileResult } from './job.ts';
import type { Pass } from './passes.ts';

/** Starts the reason of a test that is skipped because this machine lacks something. */
export const MISSING = 'missing: ';
const SLOWEST_SHOWN = 10;
/** A reason for skipping is printed with at most this many files. */
const FILES_SHOWN = 6;

export interface Outcome extends Pass {
  /** Whether this is a recorded pass of an earlier run. */
  isRecorded: boolean;
}

const count = (outcomes: readonly Outcome[], list: 'passed' | 'failed' | 'skipped'): number =>
  outcomes.reduce((sum, outcome) => sum + outcome[list].length, 0);

function describeFailures(word: string, path: string, failures: FileResult['failed']): string[] {
  return failures.map(
    ({ title, error }) => `${word}: ${path}: ${title}\n${error.replace(/^/gm, `${word}:   `)}`,
  );
}

export class Summary {
  readonly outcomes: Outcome[] = [];
  readonly #lines: string[] = [];
  #steps = 0;
  #failedSteps = 0;

  get failures(): number {
    return this.#failedSteps + count(this.outcomes, 'failed');
  }

  /** Whether nothing has run, not even a step. */
  get isEmpty(): boolean {
    const tests = count(this.outcomes, 'passed') + count(this.outcomes, 'skipped');
    return this.#steps + this.failures + tests === 0;
  }

  /** The number of files with tests that could not run on this machine. */
  get incompleteFiles(): number {
    return this.outcomes.filter(({ skipped }) => skipped.some(({ reason }) => reason.startsWith(MISSING)))
      .length;
  }

  /** Adds a step that is not a test. Its failure counts as one failed test. */
  addStep(name: string, isOk: boolean): boolean {
    this.#lines.push(`${isOk ? 'ok  ' : 'FAIL'}  ${name}`);
    this.#steps++;
    if (!isOk) this.#failedSteps++;
    return isOk;
  }

  addNote(text: string): void {
    this.#lines.push(`      ${text}`);
  }

  addRun(name: string, outcomes: readonly Outcome[]): void {
    const [passed, failed, skipped] = (['passed', 'failed', 'skipped'] as const).map((list) =>
      count(outcomes, list),
    );
    const recorded = outcomes.filter(({ isRecorded }) => isRecorded).length;
    const files = `${outcomes.length} files${recorded > 0 ? `, ${recorded} of which had passed before` : ''}`;
    const success = passed === 0 && skipped !== 0 ? 'skip' : 'ok  ';
    this.#lines.push(
      `${failed === 0 ? success : 'FAIL'}  ${name}: ${files}; tests: ${passed} ok, ${failed} not ok, ${skipped} skipped`,
    );
    this.outcomes.push(...outcomes);
  }

  /** The last line has a form that CI systems read. */
  toString(): string {
    return [
      ...this.#slowest(),
      ...this.#skipped(),
      ...this.#lines,
      ...this.outcomes.flatMap(({ path, flaky }) => describeFailures('flaky', path, flaky)),
      ...this.outcomes.flatMap(({ path, failed }) => describeFailures('failed', path, failed)),
      ...(this.incompleteFiles === 0
        ? []
        : [
            `INCOMPLETE: tests of ${this.incompleteFiles} files could not run here; "skipped: missing" above says why`,
          ]),
      `${count(this.outcomes, 'passed')} passed, ${this.failures} failed`,
    ].join('\n');
  }

  /** Returns a line with the time of each file, the slowest first. */
  times(): string[] {
    return this.outcomes
      .toSorted((a, b) => b.seconds - a.seconds)
      .map(({ seconds, path }) => `${seconds.toFixed(1).padStart(7)} s  ${path}`);
  }

  #slowest(): string[] {
    return this.outcomes.length < 2 ? [] : ['slowest files', ...this.times().slice(0, SLOWEST_SHOWN)];
  }

  /** Lists the reasons of the tests that were skipped, and that no other run has made up for. */
  #skipped(): string[] {
    const ran = new Set(
      this.outcomes.flatMap(({ path, passed }) => passed.map((title) => `${path} ${title}`)),
    );
    const filesByReason = new Map<string, Set<string>>();
    for (const { path, skipped } of this.outcomes)
      for (const { reason } of skipped.filter(({ title }) => !ran.has(`${path} ${title}`)))
        filesByReason.set(reason, (filesByReason.get(reason) ?? new Set<string>()).add(path));
    return [...filesByReason].map(([reason, files]) => {
      const more = files.size > FILES_SHOWN ? ` and ${files.size - FILES_SHOWN} more` : '';
      return `skipped: ${reason}\n           in ${[...files].slice(0, FILES_SHOWN).join(', ')}${more}`;
    });
  }
}
