/**
 * Runs `docker compose config` to resolve a project. Only Compose can combine its files, includes, variables and
 * profiles. `weir adopt` and `weir policy suggest` learn a project's networks and services this way, and
 * `weir policy validate` its labels.
 */
import { execFile } from 'node:child_process';
import { existsSync } from 'node:fs';
import { dirname } from 'node:path';
import { promisify } from 'node:util';
import { CommandError } from '../../../base/command/index.ts';
import { isObject } from '../../../base/core/index.ts';
import { readText, withoutRules } from './files.ts';
import { parseContent, valueAt } from './marked-lines.ts';
import { type Project, usualName } from './project.ts';

type Environment = Record<string, string | undefined>;

export interface ComposeNetwork {
  /** Its key in the Compose file. */
  key: string;
  /** Its name in Docker. */
  name: string;
  driver: string;
  isExternal: boolean;
}

export interface ComposeConfig {
  name: string;
  /** Whether Compose gives the project this name by itself, so that the user's command needs no `-p`. */
  isUsualName: boolean;
  /** The `version` of its first file. */
  version: string | undefined;
  /** The services of all profiles. */
  services: string[];
  /** The networks that the services use. */
  networks: ComposeNetwork[];
  /**
   * Whether Compose 1 has read the project. It replaces a network's whole definition if a later file has that network
   * too.
   */
  isCompose1: boolean;
  /** The command of the Compose that is installed: `docker compose` or `docker-compose`. */
  program: string;
  /** The complete configuration that Compose has printed. */
  content: unknown;
  /** The config hashes that containers would get from this configuration. Only set if a service has hooks. */
  hashes?: string[];
}

/** Compose is missing, or has refused the files. */
export class ComposeFailed extends CommandError {}

/** Compose has the files, and finds fault with them. */
export class ComposeRefused extends ComposeFailed {}

interface Program {
  words: string[];
  isCompose1: boolean;
}

const TIMEOUT_MS = 120_000;
const MAX_BYTES = 64 << 20;
/** Caches which Compose program an environment has, so that it is searched only once. */
const programs = new WeakMap<Environment, Promise<Program | undefined>>();

function run(
  [file = '', ...words]: readonly string[],
  env: Environment,
  cwd = '/',
): Promise<{ stdout: string; stderr: string }> {
  return promisify(execFile)(file, words, { cwd, env, timeout: TIMEOUT_MS, maxBuffer: MAX_BYTES });
}

const output = async (...command: Parameters<typeof run>): Promise<string> => (await run(...command)).stdout;

async function findProgram(env: Environment): Promise<Program | undefined> {
  for (const words of [['docker', 'compose'], ['docker-compose']]) {
    const version = await output([...words, 'version', '--short'], env).catch(() => undefined);
    // Some builds print no version number. They count as Compose 2 or later.
    if (version !== undefined) return { words, isCompose1: /^v?1\./.test(version) };
  }
  return undefined;
}

async function requireProgram(env: Environment): Promise<Program> {
  if (!programs.has(env)) programs.set(env, findProgram(env));
  const program = await programs.get(env);
  if (program === undefined)
    throw new ComposeFailed('neither docker compose nor docker-compose is installed');
  return program;
}

function configWords({ words, isCompose1 }: Program, { name, folder, files, envFiles }: Project): string[] {
  return [
    ...words,
    ...(name === undefined ? [] : [`--project-name=${name}`]),
    `--project-directory=${folder}`,
    ...envFiles.map((file) => `--env-file=${file}`),
    ...files.map((file) => `--file=${file}`),
    // Compose 1 prints the services of all profiles anyway, and knows only YAML.
    ...(isCompose1 ? ['config'] : ['--profile=*', 'config', '--format=json']),
  ];
}

const entriesOf = (value: unknown): [string, unknown][] => Object.entries(isObject(value) ? value : {});

/** Returns the keys of a service's networks. One without `networks` is on the network `default`. */
export function networkKeysOf(service: unknown): string[] {
  const networks = valueAt(service, ['networks']);
  if (valueAt(service, ['network_mode']) !== undefined) return [];
  const listed = Array.isArray(networks) ? networks.map(String) : entriesOf(networks).map(([key]) => key);
  return listed.length > 0 ? listed : ['default'];
}

function usedKeys(content: unknown): Set<string> {
  return new Set(entriesOf(valueAt(content, ['services'])).flatMap(([, service]) => networkKeysOf(service)));
}

function toNetwork(key: string, definition: unknown, project: string): ComposeNetwork {
  const external = valueAt(definition, ['external']);
  const isExternal = isObject(external) || /^true$/i.test(String(external));
  const name =
    valueAt(external, ['name']) ?? valueAt(definition, ['name']) ?? (isExternal ? key : `${project}_${key}`);
  const driver = String(valueAt(definition, ['driver']) || 'bridge');
  return { key, name: String(name), driver, isExternal };
}

function toConfig(
  content: unknown,
  project: Project,
  env: Environment,
  { words, isCompose1 }: Program,
): ComposeConfig {
  const files = project.files.map((file) => lenientContent(file));
  const inFile = files.map((each) => valueAt(each, ['name'])).findLast((each) => each !== undefined);
  const usual = usualName(project, inFile, env);
  const name = project.name ?? String(valueAt(content, ['name']) ?? usual);
  const version = valueAt(files[0], ['version']);
  return {
    name,
    isUsualName: project.name === undefined || name === usual,
    version: typeof version === 'string' ? version : undefined,
    services: entriesOf(valueAt(content, ['services'])).map(([key]) => key),
    networks: [...usedKeys(content)].map((key) => toNetwork(key, valueAt(content, ['networks', key]), name)),
    isCompose1,
    program: words.join(' '),
    content,
  };
}

/** Returns a file's content without the rules that weir has suggested; undefined if it cannot be read or parsed. */
function lenientContent(file: string): unknown {
  try {
    return parseContent(withoutRules(readText(file) ?? ''));
  } catch {
    return undefined;
  }
}

/** Returns the last two lines of Compose's error output, without its warnings. */
function complaint(error: unknown): string {
  const { stderr = '', message } = error as Error & { stderr?: string };
  const lines = stderr.split('\n').filter((line) => line.trim() !== '' && !/level=warn|^WARN/i.test(line));
  return lines.slice(-2).join(' ') || message;
}

/** Resolves to the project's configuration as Compose sees it. Rejects with ComposeFailed. */
export async function askCompose(project: Project, env: Environment): Promise<ComposeConfig> {
  const missing = project.files.find((file) => !existsSync(file));
  if (project.files.length === 0) throw new ComposeFailed('its containers do not name their Compose file');
  if (missing !== undefined) throw new ComposeFailed(`its file ${missing} is not on this host`);
  const program = await requireProgram(env);
  try {
    const text = await output(configWords(program, project), env, project.folder);
    const config = toConfig(
      program.isCompose1 ? parseContent(text) : JSON.parse(text),
      project,
      env,
      program,
    );
    if (!/"(post_start|pre_stop)":/.test(text)) return config;
    const listed = await output([...configWords(program, project), '--hash=*'], env, project.folder).catch(
      () => '',
    );
    return { ...config, hashes: listed.match(/\w+$/gm) ?? [] };
  } catch (error) {
    throw new ComposeRefused(`Compose cannot read its files: ${complaint(error)}`, { cause: error });
  }
}

/**
 * Resolves one file, given by its absolute path. Also returns the variables that are not set, which Compose has replaced
 * with nothing. Rejects with ComposeFailed.
 */
export async function resolveFile(
  path: string,
  env: Environment,
): Promise<{ content: unknown; unset: string[] }> {
  const [program, folder] = [await requireProgram(env), dirname(path)];
  const words = configWords(program, {
    name: undefined,
    folder,
    files: [path],
    envFiles: [],
    namedBy: 'flags',
  });
  try {
    const help = program.isCompose1 ? '' : await output([...program.words, 'config', '--help'], env);
    // An override file has services without an image, and a clone may lack a file with secrets.
    const lenient = ['--no-consistency', '--no-env-resolution'].filter((flag) => help.includes(flag));
    const { stdout, stderr } = await run([...words, ...lenient], env, folder);
    return { content: parseContent(stdout), unset: stderr.match(/\w+(?=\W+variable is not set)/g) ?? [] };
  } catch (error) {
    throw new ComposeRefused(`Compose cannot read the file: ${complaint(error)}`, { cause: error });
  }
}

/** Derives a configuration from the files alone, for a host on which Compose cannot read them. Ignores their includes. */
export function guessConfig(project: Project, env: Environment): ComposeConfig {
  const services = project.files.flatMap((file) => entriesOf(valueAt(lenientContent(file), ['services'])));
  return toConfig({ services: Object.fromEntries(services) }, project, env, {
    words: ['docker', 'compose'],
    isCompose1: false,
  });
}
