import assert from 'node:assert/strict';
import { chmodSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { pathToFileURL } from 'node:url';
import { temporaryFolder } from '../base/core/folder.test-support.ts';
import { CachedScript, CODE_CACHE, guessRunDir } from './code-cache.ts';
import { loadConfig } from './config/config.ts';

/** Returns a script whose code is saved. `start` runs a copy, because V8 remembers what it has compiled for a path. */
function savedScript() {
  const runDir = temporaryFolder();
  const folder = join(runDir, CODE_CACHE);
  mkdirSync(folder, { mode: 0o700 });
  let starts = 0;
  const start = (word = 'old'): { isCached: boolean; result: unknown } => {
    const path = join(runDir, `script${starts++}.js`);
    writeFileSync(path, `(function (module) { module.exports = '${word}'; })`);
    const script = new CachedScript(pathToFileURL(path), runDir);
    const result = script.run();
    script.save(runDir);
    return { isCached: script.isCached, result };
  };
  assert.deepEqual(start(), { isCached: false, result: 'old' });
  return { start, folder, file: join(folder, 'agent') };
}

test('a start uses the saved code, unless the source has changed, even to one of the same length', () => {
  const { start } = savedScript();
  assert.deepEqual(start(), { isCached: true, result: 'old' });
  assert.deepEqual(start('new'), { isCached: false, result: 'new' });
  assert.deepEqual(start('new'), { isCached: true, result: 'new' });
});

test('saved code that is damaged or incomplete is not used, and is replaced', () => {
  const { start, file } = savedScript();
  const content = readFileSync(file);
  const changed = Buffer.from(content.toString('latin1').replace('old', 'bad'), 'latin1');
  for (const damaged of [changed, content.subarray(0, -1), Buffer.alloc(0)]) {
    writeFileSync(file, damaged);
    assert.deepEqual([start(), start().isCached], [{ isCached: false, result: 'old' }, true]);
  }
});

test('saved code is not used if other users have access to its file or its folder', () => {
  const { start, folder, file } = savedScript();
  chmodSync(file, 0o606);
  assert.deepEqual([start().isCached, start().isCached], [false, true]);
  chmodSync(folder, 0o770);
  assert.equal(start().isCached, false);
});

test('saved code of another user is not used', (context) => {
  const { start } = savedScript();
  const other = (process.geteuid?.() ?? 0) + 1;
  context.mock.method(process as { geteuid(): number }, 'geteuid', () => other);
  assert.equal(start().isCached, false);
});

test('a start works if its code cannot be saved', () => {
  const { start, folder } = savedScript();
  rmSync(folder, { recursive: true });
  assert.deepEqual(start(), { isCached: false, result: 'old' });
});

test('the code is looked for in the run-dir of a flag, a variable, the file or the default', () => {
  const [file, empty] = [join(temporaryFolder(), 'weir.yaml'), join(temporaryFolder(), 'weir.yaml')];
  writeFileSync(file, '# run-dir: /no\nrun-dir: "/run/file" # here\n');
  writeFileSync(empty, '');
  const cases: [string[], Record<string, string>][] = [
    [['--config', empty], {}],
    [[`--config=${file}`], { WEIR_RUN_DIR: '' }],
    [[], { WEIR_CONFIG: file }],
    [['--config', file], { WEIR_RUN_DIR: '/run/variable' }],
    [['--config', file, '--run-dir', '/run/flag'], { WEIR_RUN_DIR: '/run/variable' }],
    [['--config', file, '--run-dir=/run/flag'], {}],
  ];
  for (const [argv, env] of cases) {
    const loaded = loadConfig(argv, { env, readFile: (path) => readFileSync(path, 'utf8') });
    assert.equal(guessRunDir(argv, env), 'config' in loaded && loaded.config.runDir);
  }
});
