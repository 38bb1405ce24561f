import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Command } from 'commander';
import { withProgram } from '../base/command/fake-agent.test-support.ts';
import { execute } from '../base/command/index.ts';
import { EXAMPLES } from './examples.ts';
import { createProgram, run } from './program.ts';

const { runWeir } = withProgram(run);
const { out: help } = await runWeir(['--help']);

/** Returns the names of the commands under a heading of `weir --help`. */
function listedUnder(heading: string): string[] {
  const block = help.split('\n\n').find((each) => each.startsWith(`${heading}\n`)) ?? '';
  return [...block.matchAll(/^ {2}(\S+)/gm)].map(([, name]) => name!);
}

test('weir --help groups all commands by task, and starts with the common ones', () => {
  assert.deepEqual(help.match(/^[A-Z].*:$/gm), [
    'Options:',
    'Common commands:',
    'Sandboxes and secrets:',
    'Traffic and containers:',
    'Several hosts and other runtimes:',
    'Networks and services:',
    'Administration:',
    'Debugging:',
    'Examples:',
  ]);
  assert.ok(listedUnder('Common commands:').includes('run'));
  assert.ok(listedUnder('Administration:').includes('config'));
  assert.ok(listedUnder('Administration:').includes('help'));
});

test('each common command has an example in weir --help and in its own help', async () => {
  for (const name of listedUnder('Common commands:')) {
    const example = new RegExp(`\nExamples:\n(.*\n)*  weir ${name}\\b`);
    assert.match(help, example);
    assert.match((await runWeir([name, '--help'])).out, example);
  }
});

test('the help of a subcommand has only its own examples', async () => {
  const { out } = await runWeir(['policy', 'trace', '--help']);
  assert.match(out, /\nExamples:\n {2}weir policy trace /);
  assert.doesNotMatch(out, /weir policy import/);
});

/** Replaces the actions of all commands, so that a command line is only parsed. */
function withoutActions(command: Command): Command {
  // `weir ui` is the only command with both an action and subcommands.
  if (command.commands.length === 0 || command.name() === 'ui') command.action(() => {});
  for (const below of command.commands) withoutActions(below);
  return command;
}

const parser = withProgram((argv, io) =>
  execute((context) => withoutActions(createProgram(context)), argv, io),
);

for (const [line] of EXAMPLES) {
  test(`the example is a valid command line: ${line}`, async () => {
    const words = line.replace(/ <\S+$/, '').match(/'[^']*'|\S+/g)!;
    const argv = words.slice(1).map((word) => word.replaceAll("'", ''));
    assert.deepEqual(await parser.runWeir(argv), { code: 0, out: '', err: '' });
  });
}
