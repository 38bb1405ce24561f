/** The entries for commands with their help, arguments and options, and for the settings of the agent. */
import { execFileSync } from 'node:child_process';
import { syncBuiltinESMExports } from 'node:module';
import os from 'node:os';
import type { Argument, Command, Option } from 'commander';
import type { api } from '../../base/core/index.ts';
import type { Entry } from './snapshot.ts';
import { importNamed } from './tree.ts';

/** The commands that bin/weir starts as programs of their own. */
const PROGRAMS = new Set(['agent', 'cleanup', 'firewall-table']);

// The host's name is the default of a setting.
os.hostname = () => 'host-name';
syncBuiltinESMExports();

type LoadConfig = (argv: string[], sources: object) => { help: string; settings: api.Setting[] };
const loadConfig = await importNamed<LoadConfig>('loadConfig');
const withoutConfiguration = { env: {}, readFile: () => '' };
const agentHelp = loadConfig(['--help'], withoutConfiguration).help;

/** Returns the help without the options of `weir agent`, which the other programs share. */
function programHelp(name: string): string {
  if (name === 'agent') return agentHelp;
  return execFileSync(process.execPath, ['bin/weir', name, '--help'], { encoding: 'utf8' }).split(
    'Options:',
  )[0]!;
}

function commandHelp(command: Command): string {
  let text = '';
  command.configureOutput({
    writeOut: (part) => void (text += part),
    getOutHelpWidth: () => 110,
    getOutHasColors: () => false,
  });
  command.outputHelp();
  return text;
}

/** Returns a placeholder without its name, which is wording. */
function placeholder(isRequired: boolean, isVariadic: boolean): string {
  const value = isVariadic ? 'value...' : 'value';
  return isRequired ? `<${value}>` : `[${value}]`;
}

function values(name: string, { argChoices = [], defaultValue }: Argument | Option): string[] {
  const fallback = defaultValue === undefined ? [] : [`${name} default: ${JSON.stringify(defaultValue)}`];
  return [...argChoices.map((choice) => `${name} value: ${choice}`), ...fallback];
}

function optionFacts(command: string, option: Option): string[] {
  const { long, short, required, optional, variadic } = option;
  const name = `${command} ${long ?? short}`;
  return [
    required || optional ? `${name} ${placeholder(required, variadic)}` : name,
    ...(long && short ? [`${name} short: ${short}`] : []),
    ...values(name, option),
  ];
}

/** What a command requires is one fact, so that a further required argument or option counts as a change. */
function commandFacts(name: string, command: Command): string[] {
  const { registeredArguments: args, options } = command;
  const required = [
    ...args.flatMap((argument, at) => (argument.required ? `#${at + 1}` : [])),
    ...options.flatMap(({ mandatory, long }) => (mandatory ? long! : [])).sort(),
  ];
  return [
    `${name} (requires ${required.join(' ') || 'nothing'})`,
    ...command.aliases().map((alias) => `${name} (alias ${alias})`),
    ...args.flatMap((argument, at) => [
      `${name} #${at + 1} ${placeholder(argument.required, argument.variadic)}`,
      ...values(`${name} #${at + 1}`, argument),
    ]),
    ...options.flatMap((option) => optionFacts(name, option)),
  ];
}

/** The options of `weir agent` and `weir cleanup` are the settings; `firewall-table` has actions in its usage. */
function programEntries(name: string): Entry[] {
  const help = programHelp(name);
  const actions = /^Usage: weir \S+ ([a-z|]+) /.exec(help)?.[1]?.split('|') ?? [];
  return [[`weir ${name}`, help], ...actions.map((action): Entry => [`weir ${name} ${action}`])];
}

function commandEntries(name: string, command: Command): Entry[] {
  if (name === `weir ${command.name()}` && PROGRAMS.has(command.name()))
    return programEntries(command.name());
  return [
    [name, commandHelp(command)],
    ...commandFacts(name, command).map((fact): Entry => [fact]),
    ...command.commands.flatMap((below) => commandEntries(`${name} ${below.name()}`, below)),
  ];
}

export async function commands(): Promise<Entry[]> {
  const createContext = await importNamed<(io: object) => object>('createContext');
  const createProgram = await importNamed<(context: object) => Command>('createProgram');
  return commandEntries('weir', createProgram(createContext({ env: {} })));
}

export function settings(): Entry[] {
  const flags = [...agentHelp.matchAll(/^ {2}--(\S+) [<[](\S+)[>\]]/gm)];
  return [
    ...flags.flatMap(([, name = '', form = '']): Entry[] => [
      [name],
      ...(form.includes('|') ? form.split('|') : []).map((value): Entry => [`${name} value: ${value}`]),
    ]),
    ...loadConfig([], withoutConfiguration).settings.map(({ name, value }): Entry => [
      `${name} default: ${JSON.stringify(value)}`,
    ]),
  ];
}
