/** Suggested rules as labels in a Compose file, and the override file of a project. */
import { createHash } from 'node:crypto';
import { existsSync, lstatSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { basename, dirname, join, resolve } from 'node:path';
import { CommandError, type Io, printable } from '../../../base/command/index.ts';
import type { api } from '../../../base/core/index.ts';

/** In the order in which Compose looks for them. */
const COMPOSE_FILES = ['compose.yaml', 'compose.yml', 'docker-compose.yml', 'docker-compose.yaml'];
const findOverride = (file: string): string =>
  file.replace(/(\.ya?ml)?$/, (end) => `.override${end || '.yaml'}`);
const HEADER = '# Written by weir policy suggest, which replaces this file unless you change it. ';

export interface OverrideOptions {
  override?: string | true;
  composeFile?: string;
  project?: string;
}

export interface ComposeProject {
  name: string;
  services: string[];
  version: string | undefined;
  /** Path of the override file. */
  target: string;
  /** The command that applies it. */
  command: string;
}

export const forShell = (text: string): string => `'${printable(text).replaceAll("'", "'\\''")}'`;
const forYaml = (text: string): string => `'${printable(text).replaceAll("'", "''")}'`;
/** Compose would replace a variable after a single `$`. */
const literal = (text: string): string => text.split('$').join('$$');
const toWord = (text: string): string => (/^[-\w./]+$/.test(text) ? text : forShell(text));

/** YAML reads some words as numbers or truth values. */
function yamlKey(name: string): string {
  return /^(?!(true|false|yes|no|on|off|y|n|null)$)[a-z][-\w.]*$/i.test(name) ? name : forYaml(name);
}

/** A list with requests is long, so it gets a line for each item. */
function labelLines(key: string, items: readonly string[]): string[] {
  if (!items.some((item) => /:\d+ /.test(item)))
    return [`      ${key}: ${forYaml(literal(items.join(', ') || 'none'))}`];
  return [`      ${key}: |`, ...items.map((item) => `        ${literal(printable(item))}`)];
}

export function serviceLines({ name, ingress, egress }: api.PolicySuggestion): string[] {
  return [
    `  ${yamlKey(name)}:`,
    '    labels:',
    ...labelLines('weir.ingress', ingress),
    ...labelLines('weir.egress', egress),
  ];
}

async function readCompose(file: string): Promise<{ name?: unknown; version?: unknown; services: object }> {
  const { yaml } = await import('../../../base/core/index.ts');
  try {
    // every value stays the text that it is
    const options = { schema: 'failsafe', merge: true, logLevel: 'error' } as const;
    const content = yaml().parse(readFileSync(file, 'utf8'), options) as { services?: unknown } | null;
    const services = content?.services;
    if (typeof services !== 'object' || services === null) throw new Error('it has no services');
    return { ...content, services };
  } catch (cause) {
    throw new CommandError(`cannot read ${file}: ${printable((cause as Error).message.split('\n')[0]!)}`, {
      cause,
    });
  }
}

function nameInEnvFile(folder: string): string | undefined {
  const file = join(folder, '.env');
  const text = existsSync(file) && !lstatSync(file).isDirectory() ? readFileSync(file, 'utf8') : '';
  return /^\s*(?:export\s+)?COMPOSE_PROJECT_NAME\s*=\s*["']?([-\w.]+)/m.exec(text)?.[1];
}

function composeProjectName(folder: string, inFile: unknown, env: Io['env']): string {
  const name =
    env['COMPOSE_PROJECT_NAME'] ||
    (nameInEnvFile(folder) ?? (typeof inFile === 'string' ? inFile : basename(folder)));
  return name.toLowerCase().replace(/[^-\w]/g, '');
}

function commandFor(project: string | undefined, files: readonly string[]): string {
  const flags = [...(project === undefined ? [] : ['-p', project]), ...files.flatMap((each) => ['-f', each])];
  return ['docker compose', ...flags.map(toWord), 'up -d'].join(' ');
}

/** Finds the project as Compose does. Throws CommandError, also if the override file is the user's own. */
export async function findProject(options: OverrideOptions, env: Io['env']): Promise<ComposeProject> {
  const file = options.composeFile ?? COMPOSE_FILES.find((each) => existsSync(each));
  if (file === undefined)
    throw new CommandError('this folder has no Compose file', { hint: 'name it with --compose-file' });
  const { name, version, services } = await readCompose(file);
  const target = typeof options.override === 'string' ? options.override : findOverride(file);
  // Compose reads only one of these by itself
  const others = COMPOSE_FILES.map((each) => join(dirname(file), findOverride(each))).filter(
    (each) => existsSync(each) && resolve(each) !== resolve(target),
  );
  requireOwn(target);
  if (options.override === true && COMPOSE_FILES.includes(basename(file)) && others.length > 0)
    throw taken(others[0]!);
  const isFound = options.override === true && options.composeFile === undefined && !env['COMPOSE_FILE'];
  return {
    name: options.project ?? composeProjectName(dirname(resolve(file)), name, env),
    services: Object.keys(services),
    version: typeof version === 'string' ? version : undefined,
    target,
    command: commandFor(options.project, isFound ? [] : [file, ...others.slice(0, 1), target]),
  };
}

function taken(file: string): CommandError {
  return new CommandError(`${file} is your own file, or you have changed it`, {
    hint: 'write another one, as with --override compose.weir.yaml',
  });
}

function withHeader(body: string): string {
  return `${HEADER}${createHash('sha256').update(body).digest('hex').slice(0, 16)}\n${body}`;
}

/** Throws unless the file is missing, or as weir has written it. */
function requireOwn(file: string): void {
  const found = lstatSync(file, { throwIfNoEntry: false });
  if (found === undefined) return;
  const text = found.isFile() ? readFileSync(file, 'utf8') : '';
  if (text !== withHeader(text.slice(text.indexOf('\n') + 1))) throw taken(file);
}

/** A port without a protocol would allow UDP too. */
function onlyTcp(items: readonly string[]): string[] {
  return items.map((item) => (/^\S+:\d+$/.test(item) ? `${item}/tcp` : item));
}

/** Leaves out services that the Compose file does not have: Compose would refuse them. Throws CommandError. */
export function writeOverride(io: Io, project: ComposeProject, all: readonly api.PolicySuggestion[]): void {
  const { name, services, version, target, command } = project;
  const known = all.filter((each) => services.includes(each.name));
  if (known.length === 0)
    throw new CommandError(`no connections of the project ${printable(name)} were seen`, {
      hint: 'use its containers for a while, or name another one with --project',
    });
  const lines = [
    ...(version === undefined ? [] : [`version: ${forYaml(version)}`]),
    'services:',
    ...known.flatMap((each) =>
      serviceLines({ ...each, ingress: onlyTcp(each.ingress), egress: onlyTcp(each.egress) }),
    ),
  ];
  requireOwn(target);
  const draft = `${target}.${process.pid}.tmp`;
  try {
    writeFileSync(draft, withHeader(`${lines.join('\n')}\n`), { flag: 'wx' });
    renameSync(draft, target);
  } catch (cause) {
    rmSync(draft, { force: true });
    throw new CommandError(`cannot write ${target}: ${(cause as NodeJS.ErrnoException).code}`, { cause });
  }
  const note = (text: string, names: string[]): void => {
    if (names.length > 0) io.err(`weir: ${text}: ${printable(names.join(', '))}\n`);
  };
  note(
    'no rules for services that were not seen',
    services.filter((each) => !known.some((one) => one.name === each)),
  );
  note(
    'no rules for services that are not in the Compose file',
    all.filter((each) => !known.includes(each)).map((each) => each.name),
  );
  io.out(`Wrote ${printable(target)}. Check it, then run: ${command}\n`);
}
