/** The test runner, which scripts/test starts after the build. */
import { randomInt } from 'node:crypto';
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { cpus, tmpdir } from 'node:os';
import { join } from 'node:path';
import { filesOfShard } from './changes.ts';
import { Checkout } from './checkout.ts';
import { type CommandLine, parseCommandLine, USAGE } from './command-line.ts';
import { Machine } from './machine.ts';
import { MODES } from './modes.ts';
import { Passes } from './passes.ts';
import { runRelease } from './release.ts';
import { Runner } from './runner.ts';
import { findTestFiles, type TestFile } from './test-files.ts';

const EXIT = { ok: 0, failed: 1, usage: 2, noFile: 3 };

/** Returns the busy time of the whole machine, because dockerd's containers are no children of the runner. */
function cpuSeconds(): number {
  return cpus().reduce((sum, { times }) => sum + times.user + times.nice + times.sys + times.irq, 0) / 1000;
}

function selectFiles(checkout: Checkout, { part, word, shard }: CommandLine): TestFile[] {
  const files = findTestFiles(checkout.files).filter(
    ({ path, suite }) => (part ?? suite.part) === suite.part && path.includes(word),
  );
  return shard === undefined ? files : filesOfShard(files, shard);
}

function environmentOf(command: CommandLine, work: string): NodeJS.ProcessEnv {
  mkdirSync(join(work, 'programs'));
  const isLong = ['long', 'changed', 'rotation'].includes(command.mode) || command.value === 'long';
  return {
    // dockerd starts itself several times for each container, and these short processes need no garbage collection.
    GOGC: '400',
    ...(isLong ? { WEIR_MODEL_SEED: String(randomInt(32_768)) } : {}),
    ...process.env,
    NODE_COMPILE_CACHE: join(work, 'compile-cache'),
    WEIR_TEST_PROGRAMS: join(work, 'programs'),
    WEIR_TEST_STARTS: join(work, 'starts'),
  };
}

function explainNoFile({ word, shard, mode }: CommandLine, files: readonly TestFile[]): string {
  const where = shard === undefined ? '' : ' of this shard';
  if (files.length === 0)
    return `no test file${where} has "${word}" in its path; scripts/test --long --list prints all`;
  if (word === '') return `--${mode} runs no file of that part`;
  return `${files.map(({ path }) => path).join(', ')}: not in this run; try sudo scripts/test --long ${word}`;
}

async function main(command: CommandLine, work: string): Promise<number> {
  const before = { time: Date.now(), cpu: cpuSeconds() };
  const checkout = new Checkout();
  const passes = new Passes(checkout);
  const files = selectFiles(checkout, command);
  const env = environmentOf(command, work);
  const { mode, title, resumes, lists } = command;
  const soaks = ['long', 'release'].includes(mode) && env['WEIR_SOAK'] !== 'off';
  const options = { root: checkout.root, env, passes, title, resumes, lists, soaks, print: console.log };
  const runner = new Runner({
    ...options,
    machine: new Machine(checkout),
    isStrict: mode === 'release' || Boolean(env['CI']),
    seed: process.env['WEIR_MODEL_SEED'],
  });
  await (mode === 'release' ? runRelease : MODES[mode])({ command, checkout, runner, passes, files, work });

  const { summary } = runner;
  if (!runner.hadFiles && summary.isEmpty && mode !== 'changed') {
    console.error(explainNoFile(command, files));
    return EXIT.noFile;
  }
  if (lists) return EXIT.ok;
  if (runner.hadFiles && summary.isEmpty) summary.addStep('these files have no such test; try --long', false);
  const seed = env['WEIR_MODEL_SEED'];
  if (seed !== undefined) summary.addNote(`WEIR_MODEL_SEED=${seed} repeats the random cases`);
  const spent = `${Math.round((Date.now() - before.time) / 1000)} s and ${Math.round(cpuSeconds() - before.cpu)} CPU-seconds`;
  console.log(`\x1b[1m==> summary after ${spent}\x1b[0m\n${summary.toString()}`);
  return summary.failures === 0 ? EXIT.ok : EXIT.failed;
}

const temporary = mkdtempSync(join(tmpdir(), 'weir-test-'));
process.on('exit', () => rmSync(temporary, { recursive: true, force: true }));
for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => process.exit(EXIT.failed));
const args = process.argv.slice(2);
try {
  if (args.includes('--help')) console.log(USAGE);
  else process.exitCode = await main(parseCommandLine(args), temporary);
} catch (error) {
  console.error(`error: ${(error as Error).message}\n       scripts/test --help lists the arguments`);
  process.exit(EXIT.usage);
}
