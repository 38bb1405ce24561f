/**
 * Loads the agent's configuration. A flag overrides the environment, which overrides the file, which overrides the
 * default.
 */
import { readFileSync } from 'node:fs';
import { Command, CommanderError, Option } from 'commander';
import { cidrsOverlap, parseCidr, UserError, WeirError, type api } from '../../base/core/index.ts';
import { LabelFilter } from '../../base/identity/index.ts';
import { parseConfigFile, type FileValue } from './file.ts';
import { flagOf, UNSUPPORTED, SETTINGS, variableOf, type Setting, type SettingName } from './settings.ts';
import { checkCrowdsec } from './block.ts';
import { withoutCredentials } from './upstream-proxy.ts';
import { invalid } from './value.ts';
import { parseLabelPrefixFile } from './label-prefix-file.ts';

const CONFIG_FILE = '/etc/weir/weir.yaml';

/** Name of the store's file in the state folder. Its journal is in the same folder. */
export const STORE_FILE = 'store.json';
/** The files of `weir secret`, in the state folder. */
export const SECRETS_FOLDER = 'secrets';

/** Name of the folder in the run folder that records unanswered calls from Docker. */
export const CALLS_FOLDER = 'calls';
/** Folder in the run folder with the files of the proxies for requests. */
export const PROXY_FOLDER = 'proxy';
/** Folder in the run folder with the files of the connector to the upstream proxy. */
export const CONNECTOR_FOLDER = `${PROXY_FOLDER}/connector`;
/** In the state folder: the private keys of WireGuard. */
export const KEY_FOLDER = 'wireguard';
/** File in the run folder with the addresses of DNS names. */
export const NAMES_FILE = 'dns-names.jsonl';

/** The parsed value of every setting. `labels` also contains the items of the label prefix file. */
export type AgentConfig = { -readonly [K in SettingName]: ReturnType<(typeof SETTINGS)[K]['read']> };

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

interface RawValue {
  text: string;
  source: api.Setting['source'];
  /** Where the value was set, for error messages: "--uplink", "WEIR_UPLINK" or "/etc/weir/weir.yaml:3: uplink". */
  place: string;
}

const host: ConfigSources = { env: process.env, readFile: (path) => readFileSync(path, 'utf8') };
const NAMES = Object.keys(SETTINGS) as SettingName[];
const FLAGS = [...NAMES.map(flagOf), ...UNSUPPORTED];

function defaultOf({ fallback }: Setting<unknown>): string {
  return typeof fallback === 'string' ? fallback : fallback();
}

/** Returns the command-line parser of `weir agent`. Its help lists only supported settings. */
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
  for (const name of NAMES) {
    const { placeholder, help } = SETTINGS[name];
    const fallback = defaultOf(SETTINGS[name]);
    const option = new Option(
      `--${flagOf(name)} ${placeholder}`,
      fallback === '' ? help : `${help} (default: ${fallback})`,
    );
    // For an option called --no-x, commander would create an option x with a default.
    option.negate = false;
    parser.addOption(option);
  }
  for (const flag of UNSUPPORTED) parser.addOption(new Option(`--${flag} <value>`).hideHelp());
  return parser;
}

function parseFlags(argv: string[]): Map<string, string> | { help: string } {
  const parser = command();
  try {
    parser.parse(argv, { from: 'user' });
  } catch (error) {
    if (!(error instanceof CommanderError)) throw error;
    if (error.exitCode === 0) return { help: parser.helpInformation() };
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
    const variable = variableOf(flag);
    const given = flags.get(flag);
    if (given !== undefined) return { text: given, source: 'flag', place: `--${flag}` };
    // An empty variable counts as unset, as in systemd's environment files.
    if (env[variable]) return { text: env[variable], source: 'env', place: variable };
    const line = file.get(flag);
    return line && { text: line.text, source: 'file', place: `${line.place}: ${flag}` };
  };
}

function rejectUnsupported(lookup: Lookup): void {
  for (const flag of UNSUPPORTED) {
    const found = lookup(flag);
    if (found === undefined || found.text === '') continue;
    const hint = 'remove the setting, and run weir ui';
    throw new UserError('NOT_SUPPORTED_YET', `${found.place}: the agent serves no web page`, { hint });
  }
}

/** Calls `read`. If it fails, rethrows the error with the place in front of its message. */
function readAt<T>(place: string, read: () => T): T {
  try {
    return read();
  } catch (error) {
    if (!(error instanceof WeirError)) throw error;
    const options =
      error.hint === undefined ? { cause: error.cause } : { cause: error.cause, hint: error.hint };
    throw new UserError('CONFIG_INVALID', `${place}: ${error.message}`, options);
  }
}

function collect(lookup: Lookup): Loaded {
  const settings: api.Setting[] = [];
  const values = NAMES.map((name) => {
    const flag = flagOf(name);
    const found: RawValue = lookup(flag) ?? {
      text: defaultOf(SETTINGS[name]),
      source: 'default',
      place: `--${flag}`,
    };
    const shown = name === 'upstreamProxy' ? withoutCredentials(found.text) : found.text;
    if (shown !== found.text && found.source === 'flag')
      throw invalid(
        `--${flag}: every user can read a command line`,
        'put the credentials into the file of --upstream-proxy-credentials',
      );
    settings.push({ name: flag, value: shown, source: found.source });
    return [name, readAt(found.place, () => SETTINGS[name].read(found.text))] as const;
  });
  return { config: Object.fromEntries(values) as AgentConfig, settings };
}

function checkUpstreamProxy({
  upstreamProxy: proxy,
  upstreamProxyCredentials: file,
  ...config
}: AgentConfig): void {
  if (file !== undefined && proxy === undefined)
    throw invalid(
      '--upstream-proxy-credentials has no effect without --upstream-proxy',
      'add it, or remove both',
    );
  if (file !== undefined && proxy?.credentials !== undefined)
    throw invalid(
      '--upstream-proxy has credentials besides --upstream-proxy-credentials',
      'remove them from the URL',
    );
  if (
    proxy !== undefined &&
    cidrsOverlap(parseCidr(config.upstreamProxyRange), parseCidr(config.clusterCidr))
  )
    throw invalid('--upstream-proxy-range overlaps --cluster-cidr', 'write a range that nothing else uses');
}

function checkCombination(config: AgentConfig): void {
  const { clusterCidr, nodePrefixLength, runDir, kvstore, etcd, etcdCertificates } = config;
  if ((kvstore === 'etcd') !== etcd.length > 0)
    throw invalid('--kvstore etcd and --etcd need each other', 'add the other one, or remove both');
  if (kvstore === 'embedded' && etcdCertificates !== undefined)
    throw invalid('--etcd-certificates has no effect without --kvstore etcd', 'add it, or remove both');
  const { length } = parseCidr(clusterCidr);
  if (nodePrefixLength < length) {
    throw invalid(
      `--node-prefix-length: /${nodePrefixLength} is larger than --cluster-cidr ${clusterCidr}`,
      `write ${length} to 30`,
    );
  }
  checkUpstreamProxy(config);
  checkCrowdsec(config);
  readAt('--run-dir', () => SETTINGS.pluginSocket.read(`${runDir}/weir.sock`));
}

/**
 * Loads the configuration from the arguments of `weir agent`. Returns the help text instead if they contain --help.
 * Throws UserError USAGE, CONFIG_INVALID or NOT_SUPPORTED_YET.
 */
export function loadConfig(argv: string[], sources: ConfigSources = host): Loaded | { help: string } {
  const flags = parseFlags(argv);
  if ('help' in flags) return flags;
  const lookup = lookupIn(flags, sources);
  rejectUnsupported(lookup);
  const loaded = collect(lookup);
  checkCombination(loaded.config);
  const { labelPrefixFile: file } = loaded.config;
  if (file !== undefined) {
    const items = readAt('--label-prefix-file', () => labelItems(file, sources));
    loaded.config.labels = `${items} ${loaded.config.labels}`.trim();
  }
  return loaded;
}

function labelItems(file: string, sources: ConfigSources): string {
  let text: string;
  try {
    text = sources.readFile(file);
  } catch (error) {
    throw new UserError('CONFIG_INVALID', `read ${file}`, { cause: error });
  }
  const items = parseLabelPrefixFile(text, file);
  LabelFilter.parse(items);
  return items;
}
