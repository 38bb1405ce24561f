import assert from 'node:assert/strict';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { describeError } from '../../base/core/index.ts';
import { eventually } from '../../base/core/wait.test-support.ts';
import { runCommand } from './command.ts';

const { signal } = new AbortController();

test("a command gives its output without the line end, and has no input and none of the agent's variables", async (context) => {
  process.env['WEIR_JOIN'] = 'PLANTED';
  context.after(() => delete process.env['WEIR_JOIN']);
  assert.equal(await runCommand('cat; echo "a${WEIR_JOIN}$PWD"; echo b >&2', signal), 'a/');
});

test('a command ends although it has left a program with its output open', async () => {
  assert.equal(await runCommand('sleep 1000 & echo a', signal), 'a');
});

test('the error of a command has its cause, and nothing that it has printed', async () => {
  const cases: [string, RegExp][] = [
    ['echo PLANTED; echo PLANTED >&2; exit 3', /exited with code 3/],
    ['PLANTED', /not found in the agent's PATH/],
    ['kill -KILL $$', /ended by SIGKILL/],
    ['true', /the value is empty/],
    ['echo PLANTED; echo PLANTED', /several lines/],
    ['yes PLANTED', /more than 64 KiB/],
  ];
  for (const [command, cause] of cases) {
    const text = await runCommand(command, signal).catch(describeError);
    assert.match(text, cause);
    assert.doesNotMatch(text, /PLANTED/);
  }
  await assert.rejects(runCommand('sleep 1000', signal, 50), /did not end within/);
});

test('an interrupted command ends with its children', async () => {
  const folder = temporaryFolder();
  const [file, stop] = [join(folder, 'pid'), new AbortController()];
  const run = runCommand(`sleep 1000 & echo $! > ${file}; wait`, stop.signal);
  await eventually(() => assert.match(readFileSync(file, 'utf8'), /\d\n/));
  stop.abort();
  await assert.rejects(run, /was interrupted/);
  const folderOfChild = `/proc/${readFileSync(file, 'utf8').trim()}`;
  await eventually(() => assert.equal(existsSync(`${folderOfChild}/exe`), false));
});

test("a command gets the agent's proxy", async (context) => {
  const before = process.env['No_Proxy'];
  process.env['No_Proxy'] = 'corp.example';
  context.after(() =>
    before === undefined ? delete process.env['No_Proxy'] : (process.env['No_Proxy'] = before),
  );
  assert.equal(await runCommand('echo "$No_Proxy"', signal), 'corp.example');
});
