/**
 * What each test of the default run reaches. Recording it for all tests takes much longer than that run, so the records are
 * kept, and only outdated ones are repeated.
 */
import {
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import { CACHE, type Checkout } from '../runner/checkout.ts';
import type { TestFile } from '../runner/test-files.ts';
import type { Fault } from './faults.ts';
import type { Recording, Trial, Workspace } from './workspace.ts';

export interface Reach extends Trial {
  /** For each source that the test has entered: the key of each fault that it had then, and whether the test has reached it. */
  sources: Record<string, Record<string, 0 | 1>>;
}

/**
 * The tests that record faults in C, too. The verifier needs ten times as long for programs with probes, so the lab and the
 * kernel tests that start agents do not count for those faults. `portable` reads the instructions, which the probes change.
 */
const RECORDS_C = /^test\/(kernel\/(?!agent|clock-jump|full-disk|upgrade)|packets\/(?!portable))/;

/** Returns the files of each recording process. Packet tests share one, because loading the programs is most of their work. */
export function groupForRecording(tests: readonly TestFile[]): TestFile[][] {
  const shared = tests.filter(({ path, suite }) => suite.name === 'packets' && RECORDS_C.test(path));
  const others = tests.filter((test) => !shared.includes(test)).map((test) => [test]);
  return shared.length === 0 ? others : [shared, ...others];
}

export class ReachRecords {
  readonly #checkout: Checkout;
  readonly #faults: readonly Fault[];
  readonly #known = new Map<TestFile, { reach: Reach; file: string } | undefined>();

  constructor(checkout: Checkout, faults: readonly Fault[]) {
    this.#checkout = checkout;
    this.#faults = faults;
  }

  /** Identifies the present version of a test. */
  versionOf(test: TestFile): string {
    return this.#checkout.digestOf(this.#checkout.inputsOf(test.path));
  }

  /** Returns the record of the test's present version, or else the nearest one. */
  find(test: TestFile): Reach | undefined {
    if (!this.#known.has(test)) {
      const file = this.#nearestFile(test);
      // A missing record is remembered too, because each fault asks for it.
      if (file === undefined) this.#known.set(test, undefined);
      else this.#known.set(test, { file, reach: JSON.parse(readFileSync(file, 'utf8')) as Reach });
    }
    return this.#known.get(test)?.reach;
  }

  /**
   * Whether the record is that of the present test file, and knows those of `faults` whose source it has entered. A change of
   * the support code counts only for unit tests beside one of the faults. Elsewhere it is ignored, which can only hide a catch.
   */
  isCurrent(test: TestFile, faults: readonly Fault[]): boolean {
    const sources = this.find(test)?.sources;
    const folder = dirname(test.path);
    const isBeside = faults.some(({ source }) => dirname(source.path) === folder);
    const wanted = isBeside ? this.#fileOf(test) : this.#prefixOf(test);
    if (sources === undefined || !this.#known.get(test)?.file.startsWith(wanted)) return false;
    return faults.every(({ source, key }) => !(source.path in sources) || key in sources[source.path]!);
  }

  /** Records tests that `groupForRecording` has put together. Returns a line for each that fails without a fault. */
  async record(tests: readonly TestFile[], workspace: Workspace): Promise<string[]> {
    const recordings = await workspace.record(tests, RECORDS_C.test(tests[0]!.path));
    const failures = recordings.flatMap((recording, at) => {
      this.#store(tests[at]!, recording);
      return recording.failure === undefined ? [] : [`${tests[at]!.path}: ${recording.failure}`];
    });
    // The process has ended at the first failure.
    const rest = tests.slice(recordings.length);
    return rest.length === 0 ? failures : [...failures, ...(await this.record(rest, workspace))];
  }

  /** Returns those of `tests` that reach a fault. One that fails without any fault cannot judge it. */
  testsOf({ source, key }: Fault, tests: readonly TestFile[]): TestFile[] {
    return tests.filter((test) => {
      const reach = this.find(test);
      return reach?.failure === undefined && reach?.sources[source.path]?.[key] === 1;
    });
  }

  #store(test: TestFile, { outcomes, ...trial }: Recording): void {
    // The other outcome of a site shows that the test has entered the source, too.
    const entered = new Set(
      this.#faults
        .filter(({ outcome }) => outcomes.has(outcome) || outcomes.has(outcome ^ 1))
        .map(({ source }) => source),
    );
    const reach: Reach = { ...trial, sources: {} };
    for (const { source, outcome, key } of this.#faults)
      if (entered.has(source)) (reach.sources[source.path] ??= {})[key] = outcomes.has(outcome) ? 1 : 0;
    const file = this.#fileOf(test);
    this.#known.set(test, { reach, file });
    mkdirSync(dirname(file), { recursive: true });
    writeFileSync(`${file}.${process.pid}`, JSON.stringify(reach));
    renameSync(`${file}.${process.pid}`, file);
  }

  #nearestFile(test: TestFile): string | undefined {
    const own = this.#fileOf(test);
    if (existsSync(own)) return own;
    const folder = dirname(own);
    const names = existsSync(folder) ? readdirSync(folder).filter((name) => name.endsWith('.json')) : [];
    const byAge = names
      .map((name) => join(folder, name))
      .sort((a, b) => statSync(b).mtimeMs - statSync(a).mtimeMs);
    return byAge.find((file) => file.startsWith(this.#prefixOf(test))) ?? byAge[0];
  }

  /** The name of a record starts with the digest of the test file alone. */
  #prefixOf(test: TestFile): string {
    return join(CACHE, 'faults/reach', test.path, this.#checkout.digestOf([test.path]));
  }

  #fileOf(test: TestFile): string {
    return `${this.#prefixOf(test)}-${this.versionOf(test)}.json`;
  }
}
