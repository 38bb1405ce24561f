/**
 * warm-main FILE PROBE: runs one file of unit tests again and again in this process, each time with another fault. That takes
 * milliseconds instead of a second, because the product is loaded once, and only the tests that reach the fault run. It reads
 * an outcome from each line of standard input, and answers on descriptor 3 with a `WarmAnswer`.
 *
 * An earlier fault can leave state behind, and a test can depend on one that is left out. So after each failure the same tests
 * run without the fault. If they fail again, or if they have not reached the fault, a process of its own has to decide.
 */
import { writeSync } from 'node:fs';
import { createInterface } from 'node:readline';
import { suite } from 'node:test';
import { pathToFileURL } from 'node:url';
import { configureGlobal, readConfigureGlobal } from 'fast-check';
import type { Probe } from './probes.ts';
import { replaceTestModule, round } from './warm-test.ts';

/** The title of the test that has failed, "" if none has, or null if a process of its own has to decide. */
export type WarmAnswer = string | null;

/** Which tests reach an outcome, and how often it is reached in all. */
interface OutcomeReach {
  tests: number[];
  count: number;
}

/** Stands for the code of a test file outside its tests. */
const OUTSIDE = -1;

const [file = '', probePath = ''] = process.argv.slice(2);
const { control } = (await import(probePath)) as Probe;
let rounds = 0;

async function runTests(isWanted: (index: number) => boolean): Promise<string | undefined> {
  const ended = round.begin(isWanted);
  await suite(file, () => import(`${pathToFileURL(file).href}?${rounds++}`));
  return ended;
}

/** Returns the reach of each outcome, by its number. */
async function record(): Promise<OutcomeReach[]> {
  // Arrays, because some tests count the lookups in maps and sets.
  const reach: OutcomeReach[] = [];
  control.onOutcome = (outcome) => {
    const entry = (reach[outcome] ??= { tests: [], count: 0 });
    const test = round.running ?? OUTSIDE;
    if (entry.tests.at(-1) !== test) entry.tests.push(test);
    entry.count++;
  };
  return (await runTests(() => true)) === undefined ? reach : [];
}

async function tryFault(outcome: number, { tests, count: usualCount }: OutcomeReach): Promise<WarmAnswer> {
  let count = 0;
  control.onOutcome = (each) => {
    if (each === outcome && ++count > 10_000 + 100 * usualCount)
      throw new Error('the fault makes a loop endless');
  };
  const isWanted = (index: number): boolean => tests.includes(index) || tests.includes(OUTSIDE);
  control.active = outcome;
  const failure = await runTests(isWanted);
  control.active = -1;
  control.onOutcome = undefined;
  if (failure === undefined) return count > 0 ? '' : null;
  const last = round.last;
  if ((await runTests((index) => isWanted(index) && index <= last)) === undefined) return failure;
  writeSync(3, 'null\n');
  process.exit();
}

replaceTestModule();
await runTests(() => false); // what only the loading of the product reaches must not count
// Shrinking a counterexample would take most of the time of a property test that fails.
configureGlobal({ ...readConfigureGlobal(), endOnFailure: true });
const reach = await record();
for await (const line of createInterface(process.stdin)) {
  const entry = reach[Number(line)];
  // With nothing else to wait for, Node.js notices a promise that will never settle.
  process.stdin.unref();
  const answer = entry === undefined ? null : await tryFault(Number(line), entry);
  process.stdin.ref();
  writeSync(3, `${JSON.stringify(answer)}\n`);
}
