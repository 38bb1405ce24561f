/**
 * Entry point of `weir run` and `weir sandbox`, which start a container that reaches only what the user allows. The
 * container has to wait while this program loads, so it is separate from main.ts and loads no other command.
 */
import type { Command } from 'commander';
// past the index: it has other commands too
import { addRun } from '../features/sandbox/cli/run-command.ts';
import { addSandbox } from '../features/sandbox/coding/command.ts';
import type { Context } from '../base/command/context.ts';
import { addHostOption, emptyProgram, execute } from '../base/command/execute.ts';
import { addExamples } from './examples.ts';
import { processIo } from './process-io.ts';

function createProgram(context: Context): Command {
  const program = addHostOption(emptyProgram(context));
  addRun(program, context);
  addSandbox(program, context);
  addExamples(program);
  return program;
}

void execute(createProgram, process.argv.slice(2), processIo()).then((code) => (process.exitCode = code));
