/** Holds test/suites.ts against the checkout. */
import assert from 'node:assert/strict';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { SUITES } from '../suites.ts';
import { Checkout } from './checkout.ts';
import { NAMED_FILES } from './machine.ts';
import { findTestFiles, groupIntoJobs, matches, words } from './test-files.ts';

const checkout = new Checkout();
const files = findTestFiles(checkout.files);
const read = (path: string): string => readFileSync(join(checkout.root, path), 'utf8');

test('a test file that is in no suite is an error', () => {
  assert.throws(() => findTestFiles(['test/lab/new.test.ts']), /test\/lab\/new.test.ts is in no suite/);
});

test('each name in the files of a suite belongs to a test', () => {
  const unused = SUITES.flatMap((suite) =>
    words(suite.files).filter(
      (name) =>
        !name.endsWith('/*') &&
        !files.some((file) => file.suite === suite && matches(suite, name, file.path)),
    ),
  );
  assert.deepEqual(unused, []);
});

test('the suites concern only paths that exist', () => {
  const concerns = SUITES.flatMap((suite) => words(suite.concerns));
  assert.deepEqual(
    concerns.filter((path) => !existsSync(join(checkout.root, path))),
    [],
  );
});

test('the files that are said to need a program exist', () => {
  assert.deepEqual(
    NAMED_FILES.filter((path) => !checkout.files.includes(path)),
    [],
  );
});

test('a change of any source of the product concerns a suite of the lab', () => {
  const concerns = SUITES.filter(({ part }) => part === 'lab').flatMap((suite) => words(suite.concerns));
  const sources = checkout.files.filter((path) => /^(?!test\/|bench\/|site\/).*\.(tsx?|[ch])$/.test(path));
  assert.deepEqual(
    sources.filter((path) => !concerns.some((folder) => `${path}/`.startsWith(`${folder}/`))),
    [],
  );
});

test('the peers of the suites are rows of the table, and include those that their files name', () => {
  const rows: string[] = read('test/peers.txt').match(/^[\w.-]+/gm) ?? [];
  for (const { path, suite } of files.filter((file) => file.suite.part !== 'unit')) {
    const declared = words(suite.peers);
    for (const peer of declared) assert.ok(rows.includes(peer), `${suite.name}: ${peer}`);
    for (const [, peer = ''] of read(path).matchAll(/\bpeer\('([^']+)'\)/g))
      assert.ok([...declared, 'servers'].includes(peer), `${path} needs ${peer}`);
  }
});

test('the files of a scene share a process in the default run, but not with --long', () => {
  const scene = files.filter(({ suite }) => suite.name === 'scene "l7"');
  assert.deepEqual(groupIntoJobs(scene, 'default'), [scene]);
  assert.equal(groupIntoJobs(scene, 'long').length, scene.length);
});
