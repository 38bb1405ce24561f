/** Executes runs: fetches their peers, starts their jobs in lanes, repeats failed long files, and records the passes. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { emptyResult, type FileResult, runJob } from './job.ts';
import type { Machine } from './machine.ts';
import type { Passes } from './passes.ts';
import { MISSING, type Outcome, Summary } from './summary.ts';
import { type Extent, groupIntoJobs, type TestFile } from './test-files.ts';

/** Test files that run in the same setting. */
export interface Run {
  name: string;
  files: readonly TestFile[];
  extent: Extent;
  /** The number of jobs at a time. */
  lanes: number;
  /** What differs from the usual setting, such as "dockerd 28". A recorded pass counts only for the same one. */
  setting?: string;
  env?: NodeJS.ProcessEnv;
  wrapper?: readonly string[];
  /** After this time, in milliseconds since 1970, no further job starts. */
  deadline?: number;
  limitMinutes?: number;
}

export interface RunnerOptions {
  root: string;
  env: NodeJS.ProcessEnv;
  passes: Passes;
  machine: Machine;
  /** Whether files with a valid recorded pass are left out. */
  resumes: boolean;
  /** Whether a test that is skipped for a missing peer or program fails. */
  isStrict: boolean;
  /** Whether runs with the extent `long` use the sizes of soak tests. */
  soaks: boolean;
  title: string | undefined;
  /** The seed that the user has chosen. A pass with another one does not count. */
  seed: string | undefined;
  /** Whether runs only print their files. */
  lists: boolean;
  print: (text: string) => void;
}

const LIMIT_MINUTES = { default: 30, variants: 120, long: 45, soak: 360 };
/** The variables that change what a test runs on. */
const OVERRIDES = /^(KUBE_BIN|WEIR_TEST_(DOCKERD|ENVOY|HAPROXIES|NFTABLES|PLUGIN))$/;
/** The peers in whose place a variable can name other programs. */
const REPLACED_BY: Record<string, string> = { envoy: 'WEIR_TEST_ENVOY', kubernetes: 'KUBE_BIN' };

/** Thirty applications keep two cores busy. */
const NEEDS_ALL_CORES = /\breal-apps\./;

const hasFailed = ({ failed }: FileResult): boolean => failed.length > 0;

/** Splits the jobs, in their order, so that a file which needs all cores runs beside no other. */
function inTurns(jobs: readonly TestFile[][]): TestFile[][][] {
  const turns: TestFile[][][] = [[]];
  for (const job of jobs)
    if (job.some(({ path }) => NEEDS_ALL_CORES.test(path))) turns.push([job], []);
    else turns.at(-1)!.push(job);
  return turns;
}

async function inLanes<T>(
  items: readonly T[],
  lanes: number,
  work: (item: T) => Promise<void>,
): Promise<void> {
  const queue = items.values();
  const lane = async (): Promise<void> => {
    for (const item of queue) await work(item);
  };
  await Promise.all(Array.from({ length: lanes }, lane));
}

export class Runner {
  readonly summary = new Summary();
  /** Whether any run had a file. */
  hadFiles = false;
  readonly #options: RunnerOptions;
  readonly #peers = new Map<string, Promise<string | undefined>>();

  constructor(options: RunnerOptions) {
    this.#options = options;
  }

  /** Prints a line at once, and again in the summary. */
  note(line: string): void {
    this.#options.print(line);
    this.summary.addNote(line);
  }

  /** Runs a command that is not a test, and adds it to the summary. Returns whether it has succeeded. */
  async step(name: string, command: readonly string[]): Promise<boolean> {
    const { root: cwd, env, lists } = this.#options;
    if (lists) return true;
    const child = spawn(command[0]!, command.slice(1), { cwd, env, stdio: ['ignore', 'inherit', 'inherit'] });
    const [code] = (await once(child, 'close')) as [number | null];
    return this.summary.addStep(name, code === 0);
  }

  /** Returns the folder of a row of test/peers.txt, or undefined if it cannot be fetched. */
  fetch(peer: string): Promise<string | undefined> {
    const folder = this.#peers.get(peer) ?? this.#fetch(peer);
    this.#peers.set(peer, folder);
    return folder;
  }

  async run(run: Run): Promise<void> {
    if (run.files.length === 0) return;
    this.hadFiles = true;
    const { passes, resumes, lists, print } = this.#options;
    const outcomes = new Map<TestFile, Outcome>();
    for (const file of resumes ? run.files : []) {
      const pass = passes.find(file.path, this.#settingOf(run));
      if (pass !== undefined) outcomes.set(file, { ...pass, isRecorded: true });
    }
    const open = run.files.filter((file) => !outcomes.has(file));
    print(`\x1b[1m==> ${run.name}: ${open.length} files\x1b[0m`);
    if (lists) {
      for (const { path, suite } of open) print(`${path.padEnd(60)} ${suite.name}`);
      return;
    }
    const execute = async (job: TestFile[]): Promise<void> => {
      const results = await this.#execute(
        job,
        run,
        job.map((file) => outcomes.get(file)?.failed ?? []),
      );
      for (const [at, file] of job.entries()) outcomes.set(file, results[at]!);
    };
    for (const jobs of inTurns(this.#jobsOf(open, run)))
      await inLanes(jobs, run.lanes, async (job) => {
        if (Date.now() < (run.deadline ?? Infinity)) await execute(job);
      });
    // The default run has to pass at once. A long file gets a second chance, when the machine is less busy.
    const failed = [...outcomes].filter(([, outcome]) => hasFailed(outcome)).map(([file]) => file);
    if (run.extent !== 'default' && failed.length > 0) {
      print(`\x1b[1m==> ${run.name}: once more, the ${failed.length} files that have failed\x1b[0m`);
      for (const jobs of inTurns(this.#jobsOf(failed, run)))
        await inLanes(jobs, Math.min(run.lanes, 2), execute);
    }
    this.summary.addRun(run.name, [...outcomes.values()]);
    const left = run.files.length - outcomes.size;
    if (left > 0) this.summary.addNote(`${left} files are left for the next rotation`);
  }

  #jobsOf(files: readonly TestFile[], run: Run): TestFile[][] {
    const canShare = this.#options.title === undefined;
    return canShare ? groupIntoJobs(files, run.extent) : files.map((file) => [file]);
  }

  /** `earlier` has the failures of each file in the first attempt, if this is the second. */
  async #execute(job: readonly TestFile[], run: Run, earlier: FileResult['failed'][]): Promise<Outcome[]> {
    const { passes, isStrict, title } = this.#options;
    const outcomes = (await this.#resultsOf(job, run)).map((result, at) => {
      const missing = result.skipped.filter(({ reason }) => reason.startsWith(MISSING));
      // A test that has failed, and is skipped now, has not passed.
      const unproven = earlier[at]!.filter((failure) =>
        result.skipped.some((skip) => skip.title === failure.title),
      );
      const lacking = missing.map((skip) => ({ title: skip.title, error: skip.reason }));
      result.failed.push(...(isStrict && lacking.length > 0 ? lacking : unproven));
      if (hasFailed(result)) passes.forget(result.path);
      const isComplete = missing.length === 0 && title === undefined && !hasFailed(result);
      return { ...result, flaky: hasFailed(result) ? [] : earlier[at]!, isRecorded: false, isComplete };
    });
    if (run.extent !== 'default' || this.#options.resumes)
      passes.record(
        outcomes.filter(({ isComplete }) => isComplete),
        this.#settingOf(run),
      );
    return outcomes;
  }

  /** Runs those files of a job that have what they need, and skips the others. */
  async #resultsOf(job: readonly TestFile[], run: Run): Promise<FileResult[]> {
    const lacks = await Promise.all(job.map((file) => this.#findLack(file)));
    const ready = job.filter((_, at) => lacks[at] === undefined);
    const results = ready.length === 0 ? [] : await this.#runFiles(ready, run);
    return job.map(
      ({ path }, at) =>
        results.find((result) => result.path === path) ?? {
          ...emptyResult(path),
          skipped: [{ title: 'all tests', reason: `${MISSING}${lacks[at]}` }],
        },
    );
  }

  async #findLack(file: TestFile): Promise<string | undefined> {
    const { machine, env } = this.#options;
    const lack = machine.findLack(file);
    if (lack !== undefined) return lack;
    for (const peer of machine.peersFor(file))
      if (env[REPLACED_BY[peer] ?? ''] === undefined && (await this.fetch(peer)) === undefined)
        return `${peer}; scripts/fetch ${peer} says why`;
    return undefined;
  }

  async #runFiles(job: readonly TestFile[], run: Run): Promise<FileResult[]> {
    const { root, title, print } = this.#options;
    const paths = job.map(({ path }) => path);
    const size = this.#sizeOf(run);
    const env = {
      ...this.#options.env,
      WEIR_LONG: { default: undefined, variants: '1', long: '1', soak: 'soak' }[size],
    };
    // The output of a job stays together, unless it is the only one.
    const lines: string[] = [];
    const isAlone = run.lanes === 1 || run.files.length === job.length;
    const results = await runJob(paths, {
      root,
      env: { ...env, ...run.env },
      wrapper: run.wrapper ?? [],
      limitMinutes: run.limitMinutes ?? LIMIT_MINUTES[size],
      title,
      print: isAlone ? print : (line) => lines.push(line),
    });
    if (!isAlone)
      print([`--- ${job.length > 1 ? job[0]!.suite.name : paths[0]}`, ...lines].join('\n').trimEnd());
    return results;
  }

  #sizeOf({ extent }: Run): keyof typeof LIMIT_MINUTES {
    return extent === 'long' && this.#options.soaks ? 'soak' : extent;
  }

  #settingOf(run: Run): string {
    const overrides = Object.entries(this.#options.env).filter(([name]) => OVERRIDES.test(name));
    return JSON.stringify([
      this.#sizeOf(run),
      run.setting,
      this.#options.seed,
      process.version,
      overrides.map((entry) => entry.join('=')).sort(),
    ]);
  }

  async #fetch(peer: string): Promise<string | undefined> {
    const { root: cwd, env, lists } = this.#options;
    if (lists) return '';
    const child = spawn(join(cwd, 'scripts/fetch'), [peer], {
      cwd,
      env,
      stdio: ['ignore', 'pipe', 'inherit'],
    });
    const [folder, [code]] = await Promise.all([
      text(child.stdout),
      once(child, 'close') as Promise<[number | null]>,
    ]);
    return code === 0 ? folder.trim() : undefined;
  }
}
