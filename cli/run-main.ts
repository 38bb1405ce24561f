/** Entry point of `weir run`. Its start delays the container, so it loads no other command. */
import type { Command } from 'commander';
import { addRun } from './commands/run.ts';
import type { Context } from './context.ts';
import { addHostOption, emptyProgram, execute } from './execute.ts';
import { processIo } from './process-io.ts';

function createProgram(context: Context): Command {
  const program = addHostOption(emptyProgram(context));
  addRun(program, context);
  return program;
}

void execute(createProgram, process.argv.slice(2), processIo()).then((code) => (process.exitCode = code));
