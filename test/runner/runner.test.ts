import assert from 'node:assert/strict';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import type { Suite } from '../suites.ts';
import { Checkout } from './checkout.ts';
import { exampleCheckout, writeFiles } from './example.test-support.ts';
import { Machine } from './machine.ts';
import { Passes } from './passes.ts';
import { type Run, Runner, type RunnerOptions } from './runner.ts';
import type { Summary } from './summary.ts';
import { compiledPath, findTestFiles } from './test-files.ts';

const SUITES: Suite[] = [
  { name: 'shared', part: 'unit', files: 'shared/*', sharesProcess: 'always' },
  { name: 'with a peer', part: 'lab', files: 'peer/*', peers: 'kafka' },
  { name: 'others', part: 'lab', files: '*' },
];
const HEAD = "import fs from 'node:fs'; import { test } from 'node:test';";

/** Returns a checkout with test files, each of which notes its starts. */
function example(tests: Record<string, string>): string {
  const files = Object.entries(tests).flatMap(([name, code]) => [
    [`${name}.test.ts`, code],
    [compiledPath(`${name}.test.ts`), `${HEAD} fs.appendFileSync('.starts', '${name} '); ${code}`],
  ]);
  return exampleCheckout({
    ...(Object.fromEntries(files) as Record<string, string>),
    'package.json': '{ "type": "module" }',
    'scripts/fetch': '#!/bin/sh\nexit 1',
  });
}

const startsIn = (root: string): string =>
  existsSync(join(root, '.starts')) ? readFileSync(join(root, '.starts'), 'utf8').trim() : '';

async function runAll(
  root: string,
  run: Partial<Run> = {},
  options: Partial<RunnerOptions> = {},
): Promise<Summary> {
  const checkout = new Checkout(root);
  const passes = new Passes(checkout, join(root, '.passes'));
  const flags = { resumes: false, isStrict: false, soaks: false, lists: false };
  const runner = new Runner({
    root,
    env: process.env,
    passes,
    machine: new Machine(checkout, () => true),
    title: undefined,
    seed: undefined,
    print() {},
    ...flags,
    ...options,
  });
  const files = findTestFiles(checkout.files, SUITES);
  await runner.run({ name: 'example', files, extent: 'default', lanes: 1, ...run });
  return runner.summary;
}

const FAILS_ONCE = `test('t', () => { if (fs.existsSync('.once')) return; fs.writeFileSync('.once', ''); throw new Error('no'); });`;

test('counts the tests of each file of a shared process, with the reasons of skipped ones', async () => {
  const root = example({
    'shared/a': "globalThis.isShared = true; test('one', () => {}); test('two', { skip: 'no kernel' });",
    'shared/b': "test('three', () => { if (globalThis.isShared) throw new Error('the cause'); });",
  });
  const summary = await runAll(root);
  assert.deepEqual(
    summary.outcomes.map(({ passed, skipped, failed }) => [
      passed,
      skipped,
      failed.map(({ title }) => title),
    ]),
    [
      [['one'], [{ title: 'two', reason: 'no kernel' }], []],
      [[], [], ['three']],
    ],
  );
  assert.match(summary.toString(), /^skipped: no kernel\n +in shared\/a.test.ts$/m);
  assert.match(summary.toString(), /^failed: shared\/b.test.ts: three\nfailed: +Error: the cause$/m);
  assert.match(summary.toString(), /\n1 passed, 1 failed$/);
});

test('a file that exits with 0 does not hide the later files of its process', async () => {
  const root = example({ 'shared/a': 'process.exit(0);', 'shared/b': "test('t', () => {});" });
  const { outcomes } = await runAll(root);
  assert.match(outcomes[1]!.failed[0]!.error, /has ended before the tests/);
});

test('a shared process refuses the mocks that would outlast their test', async () => {
  const root = example({
    'shared/a': `test('twice', (t) => { t.mock.method(Date, 'now'); t.mock.method(Date, 'now'); });
      test('a symbol', (t) => { t.mock.method({ [Symbol.iterator]() {} }, Symbol.iterator); });`,
    'shared/b': "test('again', (t) => { t.mock.method(Date, 'now'); });",
  });
  const [first, second] = (await runAll(root)).outcomes;
  assert.deepEqual(
    first!.failed.filter(({ error }) => error.includes('would outlast its test')).map(({ title }) => title),
    ['twice', 'a symbol'],
  );
  assert.deepEqual(second!.passed, ['again']);
});

test('a file fails if it cannot be loaded, or if it does not end within the limit', async () => {
  assert.equal((await runAll(example({ a: "throw new Error('at the start');" }))).failures, 1);
  const endless = example({ a: 'setInterval(() => {}, 1000);' });
  assert.match((await runAll(endless, { limitMinutes: 0.002 })).toString(), /more than 0.002 minutes/);
});

test('the default run does not repeat a file that has failed', async () => {
  assert.equal((await runAll(example({ a: FAILS_ONCE }))).failures, 1);
});

test('a long run repeats a failed file once: it is flaky if it then passes, and else a failure', async () => {
  const root = example({ a: FAILS_ONCE, b: "test('t', () => { throw new Error('no'); });" });
  const summary = await runAll(root, { extent: 'long' });
  assert.equal(startsIn(root), 'a b a b');
  assert.deepEqual(summary.toString().match(/^(flaky|failed): \S+/gm), [
    'flaky: a.test.ts:',
    'failed: b.test.ts:',
  ]);
  assert.equal(summary.failures, 1);
});

test('a resumed run leaves out a file until it, the product or the setting changes', async () => {
  const root = example({ a: "test('t', () => {});" });
  const runsAfter = async (edits: Record<string, string>, setting = 'usual'): Promise<boolean> => {
    writeFiles(root, { ...edits, '.starts': '' });
    const summary = await runAll(root, { extent: 'long', setting }, { resumes: true });
    assert.match(summary.toString(), /1 passed, 0 failed$/);
    return startsIn(root) === 'a';
  };
  assert.equal(await runsAfter({}), true);
  assert.equal(
    await runsAfter({ 'docs/tutorial.md': 'new', 'README.md': 'new', 'test/other.ts': 'new' }),
    false,
  );
  assert.equal(await runsAfter({}, 'dockerd 28'), true);
  assert.equal(await runsAfter({ 'policy/rule.ts': 'new' }), true);
  assert.equal(await runsAfter({ 'a.test.ts': 'new' }), true);
});

test('no pass is recorded for a file during whose run the product was edited', async () => {
  const root = example({ a: "test('t', () => fs.writeFileSync('product.ts', 'edited'));" });
  writeFiles(root, { 'product.ts': 'built' });
  await runAll(root, { extent: 'long' });
  assert.equal(existsSync(join(root, '.passes')), false);
});

test('a file alone in its process fails if it exits with 0 before its last test', async () => {
  const root = example({ a: "test('t', () => process.exit(0)); test('u', () => {});" });
  assert.equal((await runAll(root)).failures, 1);
});

test('a test that fails, and is skipped in the repetition, is a failure', async () => {
  const root = example({ a: FAILS_ONCE.replace('()', '(t)').replace('return', 'return t.skip()') });
  assert.equal((await runAll(root, { extent: 'long' })).failures, 1);
});

test('a failure with another seed ends the pass of a file', async () => {
  const root = example({
    a: "test('t', () => { if (fs.existsSync('.broken')) throw new Error('no'); });",
  });
  await runAll(root, { extent: 'long' });
  writeFiles(root, { '.broken': '' });
  assert.equal((await runAll(root, { extent: 'long' }, { resumes: true, seed: '7' })).failures, 1);
  assert.equal((await runAll(root, { extent: 'long' }, { resumes: true })).failures, 1);
});

test('a missing peer skips its suite with advice, records no pass, and fails a release', async () => {
  const root = example({ 'peer/a': "test('t', () => {});" });
  const summary = await runAll(root, { extent: 'long' });
  assert.match(summary.toString(), /^skipped: missing: kafka; scripts\/fetch kafka says why$/m);
  assert.deepEqual([summary.failures, startsIn(root)], [0, '']);
  assert.equal((await runAll(root, { extent: 'long' }, { resumes: true, isStrict: true })).failures, 1);
});

test('without eBPF, the unit tests run, and the summary says what did not; CI fails', async () => {
  const root = example({ 'shared/a': "test('t', () => {});", b: "test('t', () => {});" });
  const machine = new Machine(new Checkout(root), (need) => need !== 'eBPF');
  const summary = (await runAll(root, {}, { machine })).toString();
  assert.equal(startsIn(root), 'shared/a');
  assert.match(summary, /^skipped: missing: eBPF; .*\n +in b.test.ts$/m);
  assert.match(summary, /\nINCOMPLETE: tests of 1 files could not run here.*\n1 passed, 0 failed$/);
  assert.equal((await runAll(root, {}, { machine, isStrict: true })).failures, 1);
});

test('a missing program skips only those files of a process that import its module', async () => {
  const root = example({
    'shared/a': "import '../test/lab/browser.ts';",
    'shared/b': "test('t', () => {});",
  });
  writeFiles(root, { 'test/lab/browser.ts': '' });
  const machine = new Machine(new Checkout(root), (need) => need !== 'Chromium');
  const summary = (await runAll(root, {}, { machine })).toString();
  assert.match(summary, /^skipped: missing: Chromium; run sudo scripts\/setup\n +in shared\/a.test.ts$/m);
  assert.match(summary, /\n1 passed, 0 failed$/);
});

test('a release fails for a test that lacks a program, but not for one that the kernel rules out', async () => {
  const root = example({
    a: "test('t', { skip: 'missing: Java' }); test('u', { skip: 'needs Linux 9' });",
  });
  const { outcomes } = await runAll(root, {}, { isStrict: true });
  assert.deepEqual(outcomes[0]!.failed, [{ title: 't', error: 'missing: Java' }]);
});

test('no file starts after the deadline of a rotation', async () => {
  const root = example({ a: "test('t', () => {});" });
  assert.match((await runAll(root, { deadline: 0 })).toString(), /1 files are left for the next rotation/);
  assert.equal(startsIn(root), '');
});

test('a title selects single tests, and such a run records no pass', async () => {
  const root = example({
    a: "test('wanted', () => {}); test('other', () => { throw new Error('no'); });",
  });
  const summary = await runAll(root, { extent: 'long' }, { title: 'want' });
  assert.deepEqual([summary.outcomes[0]!.passed, summary.failures], [['wanted'], 0]);
  assert.equal(existsSync(join(root, '.passes')), false);
});

test('a file that needs all cores runs beside no other', async () => {
  const slow =
    "test('t', async () => { await new Promise((end) => setTimeout(end, 200)); fs.appendFileSync('.starts', 'end '); });";
  const root = example({ a: slow, 'real-apps': slow, z: slow });
  await runAll(root, { lanes: 3 });
  assert.match(startsIn(root), /^(\S+ end ?){3}$/);
});
