/** Measures which faults the default test run catches. scripts/mutate starts it after the build. */
import { randomInt } from 'node:crypto';
import { existsSync } from 'node:fs';
import { dirname } from 'node:path';
import { parseArgs } from 'node:util';
import { Checkout, digest } from '../runner/checkout.ts';
import { findTestFiles, type TestFile } from '../runner/test-files.ts';
import { type Fault, faultsOf, findSources, type Source } from './faults.ts';
import { Judge, type Judgement, type JudgeOptions } from './judge.ts';
import { groupForRecording, type Reach, ReachRecords } from './reach.ts';
import { isBelow } from './scope.ts';
import { Workspace } from './workspace.ts';

const USAGE = `usage: scripts/mutate [OPTION…] [PATH[:LINE]…] [TEST…]

Tries the faults in these files and folders, or in all of test/faults/scope.ts. Exits with 1 if one is not caught.

  --sample N    only N random faults
  --seed S      repeats a sample
  --quick       tries only a few seconds of tests for each fault, and no lab test, except the named ones
  --unreached   tries nothing, and lists the faults that no test reaches; with --quick, also those that only the lab reaches
  --lanes N     the number of tests at a time (default: 2)`;

const OPTIONS = {
  sample: { type: 'string' },
  seed: { type: 'string', default: String(randomInt(100_000)) },
  quick: { type: 'boolean', default: false },
  unreached: { type: 'boolean', default: false },
  lanes: { type: 'string', default: '2' },
  help: { type: 'boolean' },
} as const;

/** These suites do not run the copy's product. The package would be built anew, without the fault. */
const NOT_FOR_FAULTS = ['test tools', 'Debian package'];

function countOf(option: string, text: string): number {
  if (!/^[1-9]\d*$/.test(text)) throw new Error(`--${option} ${text}: write a number of 1 or more`);
  return Number(text);
}

function selectFaults(all: readonly Fault[], positions: readonly string[]): Fault[] {
  const chosen = positions.flatMap((position) => {
    const [path = '', line] = position.replace(/^\.\//, '').split(':');
    const found = all.filter(
      (fault) => isBelow(fault.source.path, path) && Number(line ?? fault.line) === fault.line,
    );
    if (!existsSync(path)) throw new Error(`there is no file or folder ${path}`);
    return found;
  });
  if (positions.length === 0) return [...all];
  if (chosen.length > 0) return [...new Set(chosen)];
  throw new Error(`${positions.join(', ')}: no faults to try there; test/faults/scope.ts lists the folders`);
}

/** Draws a lot for each fault, so that a seed keeps most of its sample when the code changes. */
function drawSample(faults: readonly Fault[], size: number, seed: string): Fault[] {
  const lots = new Map(faults.map((fault) => [fault, digest(seed, fault.source.path, fault.key)]));
  const drawn = new Set(faults.toSorted((a, b) => lots.get(a)!.localeCompare(lots.get(b)!)).slice(0, size));
  return faults.filter((fault) => drawn.has(fault));
}

/** Workspaces that work at the same time. Each is created when it is first needed. */
class Lanes {
  readonly #workspaces: Promise<Workspace>[] = [];
  readonly #count: number;
  readonly #create: () => Promise<Workspace>;

  constructor(count: number, root: string, sources: readonly Source[]) {
    this.#count = count;
    this.#create = () => Workspace.create(root, sources);
  }

  async forEach<T>(
    items: readonly T[],
    work: (item: T, workspace: () => Promise<Workspace>) => Promise<void>,
  ): Promise<void> {
    const queue = items.values();
    const lane = async (_: unknown, at: number): Promise<void> => {
      for (const item of queue) await work(item, () => (this.#workspaces[at] ??= this.#create()));
    };
    await Promise.all(Array.from({ length: this.#count }, lane));
  }
}

/** Whether `--quick` repeats an outdated record for the sake of a source. */
function isWorthRecording(test: TestFile, source: Source, reach: Reach | undefined): boolean {
  if (test.suite.part !== (source.isC ? 'packets' : 'unit')) return false;
  return (
    source.isC ||
    reach === undefined ||
    source.path in reach.sources ||
    dirname(source.path) === dirname(test.path)
  );
}

async function updateRecords(
  { records, tests, named, isQuick }: JudgeOptions,
  faults: readonly Fault[],
  lanes: Lanes,
): Promise<void> {
  const sources = [...new Set(faults.map(({ source }) => source))];
  const outdated = tests.filter((test) => {
    const reach = records.find(test);
    if (!isQuick || named.includes(test))
      return !records.isCurrent(test, faults) || reach?.failure !== undefined;
    return (
      sources.some((source) => isWorthRecording(test, source, reach)) && !records.isCurrent(test, faults)
    );
  });
  if (outdated.length > 0) console.error(`recording what ${outdated.length} test files reach`);
  await lanes.forEach(groupForRecording(outdated), async (group, workspace) => {
    for (const line of await records.record(group, await workspace()))
      console.log(`left out, because it fails without a fault: ${line}`);
  });
}

function printJudgement({ source, line, change }: Fault, { verdict, detail }: Judgement): void {
  console.log(
    `${verdict.padEnd(9)} ${source.path}:${line}  ${change}${detail === '' ? '' : `  (${detail})`}`,
  );
}

async function main(): Promise<boolean> {
  const { values, positionals } = parseArgs({ options: OPTIONS, allowPositionals: true });
  if (values.help) {
    console.log(USAGE);
    return true;
  }
  const checkout = new Checkout();
  const sources = findSources(checkout);
  const all = sources.flatMap((source) => faultsOf(checkout.root, source));
  const selected = selectFaults(
    all,
    positionals.filter((path) => !path.endsWith('.test.ts')),
  );
  const { sample, seed, quick: isQuick } = values;
  const faults = sample === undefined ? selected : drawSample(selected, countOf('sample', sample), seed);
  const tests = findTestFiles(checkout.files).filter(
    ({ extent, suite }) => extent === 'default' && !NOT_FOR_FAULTS.includes(suite.name),
  );
  const records = new ReachRecords(checkout, all);
  const lanes = new Lanes(countOf('lanes', values.lanes), checkout.root, sources);
  const named = tests.filter(({ path }) => positionals.includes(path));
  const options = { checkout, records, tests, named, isQuick };
  await updateRecords(options, faults, lanes);

  const runnable = tests.filter(({ suite }) => !isQuick || suite.part !== 'lab');
  const judge = new Judge(options);
  const counts = { caught: 0, survived: 0, unreached: 0, untried: 0 };
  const open = values.unreached
    ? faults.filter((fault) => records.testsOf(fault, runnable).length === 0)
    : faults;
  await lanes.forEach(open, async (fault, workspace) => {
    const judgement = await judge.judge(fault, workspace);
    counts[judgement.verdict]++;
    if (judgement.verdict !== 'caught' || sample !== undefined) printJudgement(fault, judgement);
  });
  const origin = sample === undefined ? '' : `, a sample of ${selected.length} with --seed ${seed}`;
  const tally = Object.entries(counts).filter(([, count]) => count > 0);
  console.log(
    `${faults.length} faults${origin}: ${tally.map(([name, count]) => `${count} ${name}`).join(', ') || 'all reached'}`,
  );
  return counts.caught === open.length;
}

for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => process.exit(1));
try {
  process.exit((await main()) ? 0 : 1);
} catch (error) {
  console.error(`error: ${(error as Error).message}`);
  process.exit(2);
}
