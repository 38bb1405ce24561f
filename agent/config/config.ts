/**
 * Loads the agent's configuration. A flag overrides the environment, which overrides the file, which overrides the
 * default.
 */
import { readFileSync } from 'node:fs';
import { Command, CommanderError, Help, Option } from 'commander';
import { type api, UserError, yaml } from '../../base/core/index.ts';
import { invalid, readAt, type Setting } from '../../base/feature/index.ts';
import { type AgentConfig, ALL_SETTINGS, settingFlag, SETTINGS, settingVariable } from './settings.ts';

const CONFIG_FILE = '/etc/weir/weir.yaml';

export interface ConfigSources {
  env: Record<string, string | undefined>;
  /** Throws the errors of `readFileSync`. */
  readFile(path: string): string;
}

export interface Loaded {
  config: AgentConfig;
  /** The effective value of each setting and its source, for `weir config`. */
  settings: api.Setting[];
}

/** The name and description in `--help`, for a command such as `weir cleanup` that takes the options of `weir agent`. */
export interface HelpHeading {
  name: string;
  /** Its lines are printed as they are, without wrapping. */
  description: string;
}

interface RawValue {
  text: string;
  source: api.Setting['source'];
  /** Where the value was set, for error messages: "--uplink", "WEIR_UPLINK" or "/etc/weir/weir.yaml:3: uplink". */
  place: string;
}

const host: ConfigSources = { env: process.env, readFile: (path) => readFileSync(path, 'utf8') };
const FLAGS = Object.keys(SETTINGS).map(settingFlag);

function defaultText({ fallback }: Setting<unknown>): string {
  return typeof fallback === 'string' ? fallback : fallback();
}

/** Returns the command-line parser of `weir agent`. */
function command(): Command {
  const parser = new Command('weir agent')
    .description('Runs the daemon of this host in the foreground, until SIGTERM or SIGINT.')
    .usage('[options]')
    .helpOption('-h, --help', 'show this help')
    .addHelpText(
      'after',
      `\nEvery option is also WEIR_<NAME> in the environment and a key of the configuration file.`,
    )
    .option('--config <path>', `configuration file (default: ${CONFIG_FILE}, if it exists)`)
    .allowExcessArguments(false)
    .exitOverride()
    .configureOutput({ writeOut: () => {}, writeErr: () => {} });
  for (const [name, setting] of Object.entries(SETTINGS)) {
    const { placeholder, help } = setting;
    const fallback = defaultText(setting);
    const option = new Option(
      `--${settingFlag(name)} ${placeholder}`,
      fallback === '' ? help : `${help} (default: ${fallback})`,
    );
    // For an option called --no-x, commander would create an option x with a default.
    option.negate = false;
    parser.addOption(option);
  }
  return parser;
}

function helpText(parser: Command, heading: HelpHeading | undefined): string {
  if (heading === undefined) return parser.helpInformation();
  const { name, description } = heading;
  const boxWrap = (text: string, width: number): string =>
    text === description ? text : new Help().boxWrap(text, width);
  return parser.name(name).description(description).configureHelp({ boxWrap }).helpInformation();
}

/**
 * @error USAGE The command line is wrong, for example because of an unknown option. Run the command with `--help` to
 * see its options.
 */
function parseFlags(argv: string[], heading?: HelpHeading): Map<string, string> | { help: string } {
  const parser = command();
  try {
    parser.parse(argv, { from: 'user' });
  } catch (error) {
    if (!(error instanceof CommanderError)) throw error;
    if (error.exitCode === 0) return { help: helpText(parser, heading) };
    throw new UserError('USAGE', error.message.replace(/^error: /, ''), {
      hint: '`weir agent --help` lists the options',
    });
  }
  const given = new Map<string, string>();
  for (const option of parser.options) {
    const value: unknown = parser.getOptionValue(option.attributeName());
    if (value !== undefined) given.set(option.long!.slice(2), String(value));
  }
  return given;
}

function readConfigFile(path: string | undefined, sources: ConfigSources): Map<string, FileValue> {
  const file = path ?? CONFIG_FILE;
  let text: string;
  try {
    text = sources.readFile(file);
  } catch (error) {
    if (path === undefined && (error as NodeJS.ErrnoException).code === 'ENOENT') return new Map();
    throw new UserError('CONFIG_INVALID', `read ${file}`, { cause: error });
  }
  return parseConfigFile(text, file, new Set(FLAGS));
}

/** Returns the value of a flag from the source with the highest precedence; undefined if it is not set. */
type Lookup = (flag: string) => RawValue | undefined;

function lookupIn(flags: Map<string, string>, sources: ConfigSources): Lookup {
  const { env } = sources;
  const file = readConfigFile(flags.get('config') ?? env['WEIR_CONFIG'], sources);
  return (flag) => {
    const variable = settingVariable(flag);
    const given = flags.get(flag);
    if (given !== undefined) return { text: given, source: 'flag', place: `--${flag}` };
    // An empty variable counts as unset, as in systemd's environment files.
    if (env[variable]) return { text: env[variable], source: 'env', place: variable };
    const line = file.get(flag);
    return line && { text: line.text, source: 'file', place: `${line.place}: ${flag}` };
  };
}

/**
 * Parses every setting. Credentials in a value are hidden in `settings`. A flag that contains credentials is refused,
 * because every user can read the command line of a process.
 */
function collect(lookup: Lookup): Loaded {
  const settings: api.Setting[] = [];
  const values = Object.entries(SETTINGS).map(([name, setting]) => {
    const flag = settingFlag(name);
    const found: RawValue = lookup(flag) ?? {
      text: defaultText(setting),
      source: 'default',
      place: `--${flag}`,
    };
    const shown = setting.credentials?.hide(found.text) ?? found.text;
    if (shown !== found.text && found.source === 'flag')
      throw invalid(`--${flag}: every user can read a command line`, setting.credentials?.hint);
    settings.push({ name: flag, value: shown, source: found.source });
    return [name, readAt(found.place, () => setting.read(found.text))] as const;
  });
  // the cast is safe, because the type is derived from the same tables as the values
  return { config: Object.fromEntries(values) as unknown as AgentConfig, settings };
}

/**
 * Loads the configuration from the arguments of `weir agent`. Returns the help text instead if they contain --help.
 * Throws UserError USAGE or CONFIG_INVALID.
 */
export function loadConfig(
  argv: string[],
  sources: ConfigSources = host,
  heading?: HelpHeading,
): Loaded | { help: string } {
  const flags = parseFlags(argv, heading);
  if ('help' in flags) return flags;
  const lookup = lookupIn(flags, sources);
  const loaded = collect(lookup);
  for (const { check } of ALL_SETTINGS) check?.(loaded.config, sources.readFile);
  return loaded;
}

export interface FileValue {
  text: string;
  /** "file:line", for error messages. */
  place: string;
}

function invalidConfig(place: string, what: string, hint?: string): UserError {
  return new UserError('CONFIG_INVALID', `${place}: ${what}`, hint === undefined ? {} : { hint });
}

/**
 * Returns the value in the form that the flag accepts: a scalar, or a list joined by commas. Undefined for anything
 * else.
 */
function scalarText(node: unknown): string | undefined {
  const { isScalar, isSeq } = yaml();
  if (isScalar(node) && ['string', 'number', 'boolean'].includes(typeof node.value))
    return String(node.value);
  if (!isSeq(node)) return undefined;
  const items = node.items.map(scalarText);
  return items.includes(undefined) || node.items.some((item) => isSeq(item)) ? undefined : items.join(',');
}

/**
 * Parses /etc/weir/weir.yaml: one mapping whose keys are the flags without dashes. Returns the values by key. Throws
 * UserError CONFIG_INVALID with file and line for unknown keys and nested values.
 */
export function parseConfigFile(
  text: string,
  file: string,
  known: ReadonlySet<string>,
): Map<string, FileValue> {
  const values = new Map<string, FileValue>();
  if (text.split('\n').every((line) => /^\s*(#|$)/.test(line))) return values;
  const { isMap, isScalar, LineCounter, parseDocument } = yaml();
  const lines = new LineCounter();
  const document = parseDocument(text, { lineCounter: lines });
  const [error] = document.errors;
  if (error !== undefined)
    throw invalidConfig(`${file}:${error.linePos?.[0].line ?? 1}`, error.message.split('\n', 1)[0]!);
  if (document.contents === null) return values;
  if (!isMap(document.contents))
    throw invalidConfig(`${file}:1`, 'is not a mapping', 'write one "key: value" per line');
  for (const { key, value } of document.contents.items) {
    const place = `${file}:${lines.linePos(key.range[0]).line}`;
    const name = String(isScalar(key) ? key.value : key);
    if (!known.has(name))
      throw invalidConfig(
        place,
        `unknown key "${name}"`,
        'keys are the options of `weir agent --help` without dashes',
      );
    const plain = scalarText(value);
    if (plain === undefined) throw invalidConfig(place, `${name} must be a value or a list of values`);
    values.set(name, { text: plain, place });
  }
  return values;
}
