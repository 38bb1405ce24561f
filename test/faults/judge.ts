/** Tries one fault with the tests that reach it, the most promising first, until one of them fails. */
import { appendFileSync, existsSync, mkdirSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { CACHE, type Checkout, digest } from '../runner/checkout.ts';
import type { TestFile } from '../runner/test-files.ts';
import type { Fault } from './faults.ts';
import type { ReachRecords } from './reach.ts';
import { NO_END } from './warm-process.ts';
import type { Workspace } from './workspace.ts';

/** With `--quick`, the tests of a fault may take this CPU time, as it was recorded. Compiling C takes longer anyway. */
const QUICK_CPU_SECONDS = { typeScript: 2.5, c: 30 };
/** A file counts for this much less time in a process that stays. */
const WARM_GAIN = 4;
const TRIALS = join(CACHE, 'faults/trials.jsonl');

export interface Judgement {
  /** `untried`: only tests that `--quick` leaves out reach the fault. */
  verdict: 'caught' | 'survived' | 'unreached' | 'untried';
  detail: string;
}

export interface JudgeOptions {
  checkout: Checkout;
  records: ReachRecords;
  tests: readonly TestFile[];
  /** The tests that are tried whatever they cost. */
  named: readonly TestFile[];
  /** Leaves out the lab and costly tests, and uses earlier results for the same source and test. */
  isQuick: boolean;
}

function describeSurvivor(tried: readonly string[], reaching: readonly TestFile[]): Judgement {
  if (tried.length === 0)
    return {
      verdict: 'untried',
      detail: `reached by ${reaching.length} costly files, first ${reaching[0]?.path}`,
    };
  return {
    verdict: 'survived',
    detail: `tried ${tried.length} of ${reaching.length} files, first ${tried[0]}`,
  };
}

export class Judge {
  readonly #options: JudgeOptions;
  /** The failure of each earlier trial, or "". */
  readonly #trials: Map<string, string>;
  /** How many faults of a source a test has caught, by the two paths. */
  readonly #catches = new Map<string, number>();

  constructor(options: JudgeOptions) {
    this.#options = options;
    mkdirSync(dirname(TRIALS), { recursive: true });
    const lines =
      options.isQuick && existsSync(TRIALS) ? readFileSync(TRIALS, 'utf8').split('\n').slice(0, -1) : [];
    this.#trials = new Map(lines.map((line) => JSON.parse(line) as [string, string]));
  }

  async judge(fault: Fault, workspace: () => Promise<Workspace>): Promise<Judgement> {
    const { records, tests, named, isQuick } = this.#options;
    const reaching = records.testsOf(fault, tests);
    if (reaching.length === 0) return { verdict: 'unreached', detail: '' };
    let budget = isQuick ? QUICK_CPU_SECONDS[fault.source.isC ? 'c' : 'typeScript'] : Infinity;
    const passed: string[] = [];
    for (const test of this.#ordered(fault, reaching)) {
      const cost = records.find(test)!.cpuSeconds / (this.#isWarm(fault, test) ? WARM_GAIN : 1);
      if (isQuick && !named.includes(test) && (cost > budget || test.suite.part === 'lab')) continue;
      budget -= cost;
      const failure = await this.#try(fault, test, workspace);
      if (failure !== '') {
        const pair = fault.source.path + test.path;
        this.#catches.set(pair, (this.#catches.get(pair) ?? 0) + 1);
        return { verdict: 'caught', detail: `${test.path}: ${failure}` };
      }
      passed.push(test.path);
    }
    return describeSurvivor(passed, reaching);
  }

  #isWarm(fault: Fault, test: TestFile): boolean {
    return this.#options.isQuick && test.suite.part === 'unit' && !fault.source.isC;
  }

  /** Prefers cheap tests, those beside the source, and those that have caught its other faults. The lab comes last. */
  #ordered({ source }: Fault, tests: readonly TestFile[]): TestFile[] {
    const costOf = (test: TestFile): number => {
      const { seconds, cpuSeconds } = this.#options.records.find(test)!;
      const isOwn = test.path === source.path.replace(/\.ts$/, '.test.ts');
      const nearness = (isOwn ? 10 : 0) + (dirname(test.path) === dirname(source.path) ? 3 : 0);
      const promise = 1 + nearness + (this.#catches.get(source.path + test.path) ?? 0);
      return test.suite.part === 'lab' ? 1000 + seconds / promise : cpuSeconds / promise;
    };
    return tests.toSorted((a, b) => costOf(a) - costOf(b));
  }

  async #try(fault: Fault, test: TestFile, workspace: () => Promise<Workspace>): Promise<string> {
    const { checkout, records } = this.#options;
    const key = digest(checkout.digestOf([fault.source.path]), fault.key, records.versionOf(test));
    const known = this.#trials.get(key);
    if (known !== undefined) return known;
    // A fault can make a loop endless. The limit is wide, so that a busy machine does not count as a catch.
    const limitSeconds = (this.#options.isQuick ? 15 : 60) + 4 * records.find(test)!.seconds;
    const copy = await workspace();
    const warm = this.#isWarm(fault, test) ? await copy.tryWarm(fault, test, limitSeconds) : null;
    let failure = warm ?? (await copy.tryFault(fault, test, limitSeconds)).failure;
    // A test with real processes can fail by chance, and any test can be late on a busy machine. Neither is a catch.
    const isLate = failure?.startsWith(NO_END) === true;
    if (isLate || (failure !== undefined && test.suite.part !== 'unit'))
      failure = (await copy.tryFault(fault, test, 2 * limitSeconds)).failure;
    failure ??= '';
    appendFileSync(TRIALS, `${JSON.stringify([key, failure])}\n`);
    return failure;
  }
}
