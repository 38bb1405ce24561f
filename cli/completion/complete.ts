/**
 * Completes a command line for the scripts of scripts.ts. It follows the words through the tree of commands, to find
 * whether the last word is a subcommand, an option, the value of an option, or an argument.
 *
 * The first line of the answer is `words`, or `files` if the shell should offer file names, then a tab and the word that
 * is completed. Each further line is a candidate, with its description after a tab. For `weir policy im`:
 *
 *     words<TAB>im
 *     import<TAB>import rules from files
 */
import { Argument, type Command, Option } from 'commander';
import { Client, DEFAULT_HOST, type Io, printable } from '../../base/command/index.ts';
import { readSchema } from '../../features/help/cli.ts';
import { findValues, type Request } from './values.ts';

/** A candidate has only characters that no shell interprets. Names come from labels, which can contain any text. */
const PLAIN_WORD = /^[\w@-][\w@%+=:,./#-]*$/;
const FILE_PLACEHOLDER = /[<[](files?|path|folder|source|more)\b/;

type Candidate = readonly [value: string, description?: string];
type Offer = Candidate[] | 'files';

/** What the words before the last one have selected. */
interface Position {
  command: Command;
  /** The arguments of `command` so far. */
  operands: string[];
  /** The option whose value can come next. */
  option?: Option | undefined;
  /** Whether `option` has got a value. One that takes several can get more. */
  hasValue?: boolean;
  isAfterDashes?: boolean;
  host?: string;
}

export async function complete(program: Command, env: Io['env'], line: string): Promise<string> {
  const words = splitWords(line.replace(/\n$/, ''));
  const word = words.pop() ?? '';
  const position: Position = { command: program, operands: [] };
  // Variables can be assigned before the name of the program.
  for (const each of words.slice(words.findIndex((text) => !/^\w+=/.test(text)) + 1)) advance(position, each);
  const client = (): Client => new Client((position.host ?? env['WEIR_SOCK']) || DEFAULT_HOST);
  const found = await candidates(position, { start: word, client });
  const offered = new Map(
    (found === 'files' ? [] : found)
      .filter(([value]) => value.startsWith(word) && PLAIN_WORD.test(value))
      .toReversed()
      .map(([value, description]) => [value, description ? `${value}\t${printable(description)}` : value]),
  );
  const head = `${found === 'files' ? 'files' : 'words'}\t${printable(word)}`;
  return `${[head, ...[...offered.values()].toReversed()].join('\n')}\n`;
}

/** Splits a line as a shell does, but expands nothing. The last word is empty after a space, and may have an open quote. */
function splitWords(line: string): string[] {
  const words = [''];
  const parts = /((?:\s|\\\n)+)|'([^']*)'?|"((?:[^"\\]|\\.)*)"?|\\?(.)/gs;
  for (const [, space, single, double, character] of line.trimStart().matchAll(parts)) {
    if (space === undefined) words.push(`${words.pop()}${single ?? double ?? character}`);
    else words.push('');
  }
  return words;
}

function advance(position: Position, word: string): void {
  const { option } = position;
  if (position.isAfterDashes) return;
  if (option !== undefined && takes(position, word)) {
    if (option.long === '--host') position.host = word;
    position.option = option.variadic ? option : undefined;
    position.hasValue = true;
  } else if (word === '--') position.isAfterDashes = true;
  else if (word.startsWith('-')) passOption(position, word);
  else passOperand(position, word);
}

function passOption(position: Position, word: string): void {
  const [flag = '', value] = word.split(/=(.*)/s);
  const option = findOption(position.command, flag);
  position.option = option?.required || option?.optional ? option : undefined;
  position.hasValue = false;
  if (value !== undefined && position.option !== undefined) advance(position, value);
}

/** Takes the word as a subcommand, or else as an argument. */
function passOperand(position: Position, word: string): void {
  const { command, operands } = position;
  const below = command.commands.find((each) => [each.name(), ...each.aliases()].includes(word));
  const isSubcommand = below !== undefined && operands.length === 0;
  position.command = isSubcommand ? below : defaultOf(command);
  if (!isSubcommand) operands.push(word);
}

/** Whether the word is a value of the pending option, and not the next option. */
function takes({ option, hasValue }: Position, word: string): boolean {
  return (option?.required === true && !hasValue) || !word.startsWith('-');
}

/** Returns the subcommand that runs if none is named, as `start` for `weir sandbox claude`, or else the command. */
function defaultOf(command: Command): Command {
  // commander has no public way to read it
  const name: unknown = Reflect.get(command, '_defaultCommandName');
  return command.commands.find((each) => each.name() === name) ?? command;
}

function optionsOf(command: Command): Option[] {
  const help = command.createHelp();
  const own = pathOf(command) === 'agent' ? settingOptions() : [];
  return [...own, ...help.visibleOptions(defaultOf(command)), ...help.visibleGlobalOptions(command)];
}

function findOption(command: Command, flag: string): Option | undefined {
  return [...optionsOf(command), ...command.options].find(
    ({ long, short }) => flag === long || flag === short,
  );
}

/** Returns the options of `weir agent`. They come from the schema, because this program has none of the agent's code. */
function settingOptions(): Option[] {
  type Property = { title: string; description: string; enum?: unknown[] };
  const { properties } = JSON.parse(readSchema('settings')) as { properties: Record<string, Property> };
  const settings = Object.values(properties).map(({ title, description, enum: values }) => {
    const option = new Option(`--${title}`, description);
    return values === undefined ? option : option.choices(values.map(String));
  });
  return [new Option('--config <path>', 'configuration file'), ...settings];
}

/** Returns the words of a command without `weir`, such as `policy import`. */
export function pathOf(command: Command): string {
  return command.parent === null ? '' : `${pathOf(command.parent)} ${command.name()}`.trim();
}

function subcommandsOf(command: Command): Candidate[] {
  return command
    .createHelp()
    .visibleCommands(command)
    .map((each) => [each.name(), each.description()]);
}

async function candidates(position: Position, request: Request): Promise<Offer> {
  const { command, option } = position;
  const word = request.start;
  if (position.isAfterDashes) return 'files';
  if (option !== undefined && takes(position, word)) return valuesOf(command, option, request);
  if (!word.startsWith('-')) return operandCandidates(position, request);
  const flag = /^(--[^=]+)=/.exec(word)?.[1];
  if (flag === undefined) return optionsOf(command).map((each) => [each.long ?? '', each.description]);
  const named = findOption(command, flag);
  const start = word.slice(flag.length + 1);
  const values = named === undefined ? [] : await valuesOf(command, named, { ...request, start });
  return values === 'files' ? values : values.map(([value]) => [`${flag}=${value}`]);
}

/** Returns the subcommands, and the values of the next argument. */
async function operandCandidates({ command, operands }: Position, request: Request): Promise<Offer> {
  const isHelp = pathOf(command) === 'help';
  if (isHelp && operands.length > 0) return commandsAfterHelp(command, operands);
  const commands = operands.length > 0 ? [] : subcommandsOf(isHelp ? command.parent! : command);
  const all = defaultOf(command).registeredArguments;
  const argument = all[operands.length] ?? all.find(({ variadic }) => variadic);
  const values = argument === undefined ? [] : await valuesOf(command, argument, request);
  return values === 'files' ? values : [...commands, ...values];
}

async function valuesOf(command: Command, target: Option | Argument, request: Request): Promise<Offer> {
  const isArgument = target instanceof Argument;
  const name = isArgument ? `<${target.name()}>` : target.long;
  const values = target.argChoices ?? (await findValues(`${pathOf(defaultOf(command))} ${name}`, request));
  if (values !== undefined) return values.map((value) => [value]);
  return FILE_PLACEHOLDER.test(isArgument ? `<${target.name()}>` : target.flags) ? 'files' : [];
}

/** Returns the subcommands of the command that `weir help` has got so far. */
function commandsAfterHelp(help: Command, words: string[]): Candidate[] {
  let command = help.parent ?? undefined;
  for (const word of words) command = command?.commands.find((each) => each.name() === word);
  return command === undefined ? [] : subcommandsOf(command);
}
