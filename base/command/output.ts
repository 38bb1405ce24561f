/**
 * Implements the option -o (--output) of weir's commands. They print text for people by default. For scripts, `-o json`
 * prints the same data as JSON, and `-o jsonpath='{…}'` prints the values that a template selects.
 */
import { type Command, InvalidArgumentError } from 'commander';
import type { OperationId } from '../core/index.ts';
import type { Result } from './client.ts';
import { CommandError } from './command-error.ts';
import type { Context } from './context.ts';
import type { Io } from './io.ts';
import { compileJsonPath } from './jsonpath.ts';

/** JSON, or a function that evaluates a template. */
export type Format = 'json' | ((value: unknown) => Promise<string>);

export interface OutputOptions {
  output?: Format;
}

function withNewline(text: string): string {
  return text.endsWith('\n') ? text : `${text}\n`;
}

function parseFormat(text: string): Format {
  if (text === 'json') return 'json';
  const template = /^jsonpath=(.+)$/s.exec(text)?.[1];
  if (template === undefined) throw new InvalidArgumentError(`write json or jsonpath='{…}'.`);
  try {
    const evaluate = compileJsonPath(template);
    return async (value) => withNewline(await evaluate(value));
  } catch (error) {
    throw error instanceof CommandError ? new InvalidArgumentError(error.message) : error;
  }
}

/** Adds the option to a command. */
export function withOutput(command: Command): Command {
  return command.option('-o, --output <format>', `json or jsonpath='{…}'`, parseFormat);
}

/** Prints `value` in the format of -o, or as the text that `human` returns. */
export async function show<T>(
  io: Io,
  { output }: OutputOptions,
  value: T,
  human: (value: T) => string,
): Promise<void> {
  if (output === 'json') io.out(`${JSON.stringify(value, null, 2)}\n`);
  else io.out(output === undefined ? human(value) : await output(value));
}

export interface ListCommand<Id extends OperationId> {
  operation: Id;
  description: string;
  human: (items: Result<Id>) => string;
}

/**
 * Makes `command` call an operation of the agent's API that returns a list, and print that list, with the option -o.
 */
export function addListCommand<Id extends OperationId>(
  command: Command,
  context: Context,
  { operation, description, human }: ListCommand<Id>,
): void {
  withOutput(command)
    .description(description)
    .action(async (options: OutputOptions, self: Command) => {
      await show(context.io, options, await context.client(self).call(operation), human);
    });
}
