/**
 * `weir policy suggest --override`: writes the rules that weir proposes from observed connections, as the labels
 * `weir.ingress` and `weir.egress`, into a file that the next `docker compose up` reads. That is usually an override
 * file that weir owns, such as `compose.override.yaml`. If the project is started with `-f` or COMPOSE_FILE, Compose
 * reads no override by itself, so weir adds the labels to the user's last file instead.
 */
import { createHash } from 'node:crypto';
import { existsSync } from 'node:fs';
import { basename, relative, resolve } from 'node:path';
import { type Client, CommandError, type Io, printable } from '../../../base/command/index.ts';
import type { api } from '../../../base/core/index.ts';
import * as compose from '../../adopt/index.ts';
import { labelValue, literal, type OverrideOptions, serviceLines } from './labels.ts';

export interface Target {
  /** The project, including the files that the user has to pass to Compose from now on. */
  project: compose.Project;
  config: compose.ComposeConfig;
  path: string;
  /** Whether the file is the user's, so that weir only adds marked lines. Otherwise weir writes the whole file. */
  isInPlace: boolean;
  /** Docker's API and its containers; undefined if Docker does not answer. */
  host: { docker: compose.Docker; containers: compose.ListedContainer[] } | undefined;
}

const OTHER_FILE = 'write another one, as with --override compose.weir.yaml';
/** Matches paths of temporary files and caches, whose loss needs no warning. */
const SCRATCH = /^\/(tmp|run|dev|var\/(tmp|run|cache|log|lock))(\/|$)|__pycache__|\/\.cache(\/|$)/;

/** Shortens a path below the current folder for messages. */
const shown = (path: string): string => (path.startsWith(`${process.cwd()}/`) ? relative('.', path) : path);

/**
 * Connects to Docker. Returns undefined if the agent is of an earlier release or the user has no access to Docker; the
 * project is then found from the files alone.
 */
async function openHost(client: Client): Promise<Target['host']> {
  try {
    const docker = new compose.Docker((await client.call('getAdoption')).dockerSocket);
    return { docker, containers: await docker.list() };
  } catch {
    return undefined;
  }
}

function chooseProject(host: Target['host'], options: OverrideOptions, env: Io['env']): compose.Project {
  const files = options.composeFile === undefined ? undefined : [options.composeFile];
  const found = compose.findProjects(
    host?.containers ?? [],
    { folder: process.cwd(), name: options.project, files },
    env,
  );
  // If the folder has several projects, prefer the one with the name that Compose would give it by default.
  const usual = found.filter((each) => compose.guessConfig(each, env).isUsualName);
  const [project, other] = usual.length === 1 ? usual : found;
  if (project === undefined)
    throw new CommandError('this folder has no Compose file', { hint: 'name it with --compose-file' });
  if (other !== undefined)
    throw new CommandError(`this folder has the projects ${found.map(({ name }) => name).join(', ')}`, {
      hint: 'choose one with --project',
    });
  // With a file of a usual name, the user means the override beside it too.
  const isUsual = files !== undefined && /^(docker-)?compose\.ya?ml$/.test(basename(files[0]!));
  const override = isUsual ? compose.overrideBeside(project.files[0]!) : undefined;
  return override === undefined ? project : { ...project, files: [...project.files, override] };
}

async function readConfig(project: compose.Project, io: Io): Promise<compose.ComposeConfig> {
  try {
    // weir's own file may have rules for a service that is gone, which Compose refuses.
    const files = project.files.filter((file) => !compose.isOwnFile(compose.readText(file)));
    return await compose.askCompose({ ...project, files }, io.env);
  } catch (error) {
    if (!(error instanceof compose.ComposeFailed)) throw error;
    const config = compose.guessConfig(project, io.env);
    if (config.services.length === 0) throw new CommandError(`cannot read the project: ${error.message}`);
    io.err(
      `weir: took the services from the files themselves, without any that they include, because ${printable(error.message)}\n`,
    );
    return config;
  }
}

/**
 * Chooses the file for the rules: the one that weir has written to before, or else an override file if the user's
 * Compose command would read one, or else the user's last file.
 */
function chooseFile(
  { files, namedBy }: compose.Project,
  options: OverrideOptions,
): Pick<Target, 'path' | 'isInPlace'> {
  if (typeof options.override === 'string') return { path: resolve(options.override), isInPlace: false };
  const known = files.findLast((file) => compose.isSuggestedInto(compose.readText(file)));
  if (known !== undefined) return { path: known, isInPlace: !compose.isOwnFile(compose.readText(known)) };
  if (namedBy !== 'default' && options.composeFile === undefined)
    return { path: files.at(-1)!, isInPlace: true };
  return { path: files[1] ?? compose.usualOverride(files[0]!), isInPlace: false };
}

/** Throws unless the file is missing, or is weir's own and unchanged. */
function requireOwn(path: string): void {
  if (existsSync(path) && !compose.isOwnFile(compose.readText(path)))
    throw new CommandError(`${shown(path)} is your own file, or you have changed it`, { hint: OTHER_FILE });
}

/** Finds the project as Compose does, and the file for its rules. Throws CommandError. */
export async function findTarget(io: Io, client: Client, options: OverrideOptions): Promise<Target> {
  const host = await openHost(client);
  const project = chooseProject(host, options, io.env);
  const config = await readConfig(project, io);
  const { path, isInPlace } = chooseFile(project, options);
  if (!isInPlace) requireOwn(path);
  const isRead = project.files.includes(path) || (project.namedBy === 'default' && options.override === true);
  const files = isRead ? {} : { files: [...project.files, path], namedBy: 'flags' as const };
  return { project: { ...project, name: config.name, ...files }, config, path, isInPlace, host };
}

/** Adds `/tcp` to items with a bare port, which would allow UDP too. */
function onlyTcp(items: readonly string[]): string[] {
  return items.map((item) => (/^\S+:\d+$/.test(item) ? `${item}/tcp` : item));
}

function labelsOf(
  { ingress, egress }: api.PolicySuggestion,
  escape = (text: string): string => text,
): Record<string, string> {
  return { 'weir.ingress': escape(labelValue(ingress)), 'weir.egress': escape(labelValue(egress)) };
}

/** Returns the new text of each file, with the services whose rules it has. Throws CommandError. */
function editedFiles(
  { path, isInPlace, config }: Target,
  all: readonly api.PolicySuggestion[],
): { path: string; text: string; services: api.PolicySuggestion[] }[] {
  if (!isInPlace) {
    requireOwn(path);
    return [
      {
        path,
        text: compose.withOwnRules(compose.readText(path), all.flatMap(serviceLines), config.version),
        services: [...all],
      },
    ];
  }
  try {
    const paths = all.map(({ name }) => compose.fileFor(path, ['services', name]));
    return [...new Set(paths)].map((file) => {
      const services = all.filter((_service, at) => paths[at] === file);
      const labels = new Map(services.map((each) => [each.name, labelsOf(each, literal)]));
      return { path: file, text: compose.withRuleLabels(compose.readText(file) ?? '', labels), services };
    });
  } catch (error) {
    if (!(error instanceof compose.NotEditable)) throw error;
    throw new CommandError(`cannot add the rules to ${shown(path)}: ${error.message}`, { hint: OTHER_FILE });
  }
}

/**
 * Returns the services whose containers have files outside their image and volumes. New labels make Compose recreate the
 * containers, which loses these files.
 */
async function servicesWithFiles({ host, config }: Target, names: readonly string[]): Promise<string[]> {
  const containers = (host?.containers ?? []).filter(
    ({ Labels }) =>
      Labels?.[compose.PROJECT] === config.name && names.includes(Labels[compose.SERVICE] ?? ''),
  );
  const describe = async ({ Id, Labels }: compose.ListedContainer): Promise<string[]> => {
    const [paths, container] = await Promise.all([host!.docker.changedPaths(Id), host!.docker.inspect(Id)]);
    const mounts = (container?.Mounts ?? []).map(({ Destination }) => Destination);
    // A folder is listed because of what is inside it, and Docker creates the folders on which it mounts.
    const folders = new Set(paths.map((path) => path.slice(0, path.lastIndexOf('/'))));
    const file = paths
      .toSorted()
      .find((path) => !folders.has(path) && !SCRATCH.test(path) && !mounts.includes(path));
    return file === undefined ? [] : [`${Labels?.[compose.SERVICE]} (${file})`];
  };
  return [...new Set((await Promise.all(containers.map((each) => describe(each).catch(() => [])))).flat())];
}

/**
 * Writes the rules to the target. It omits services that the project does not have, because Compose would refuse them.
 * Throws CommandError.
 */
export async function writeRules(
  io: Io,
  client: Client,
  target: Target,
  all: readonly api.PolicySuggestion[],
): Promise<void> {
  const { project, config } = target;
  const known = all
    .filter((each) => config.services.includes(each.name))
    .map((each) => ({ ...each, ingress: onlyTcp(each.ingress), egress: onlyTcp(each.egress) }));
  if (known.length === 0)
    throw new CommandError(`no connections of the project ${printable(config.name)} were seen`, {
      hint: 'use its containers for a while, or name another one with --project',
    });
  const files = editedFiles(target, known);
  for (const { path, text } of files) compose.writeText(path, text);
  const services = files.flatMap(({ path, text, services: own }) => {
    const digest = createHash('sha256').update(text).digest('hex');
    return own.map((each) => ({ name: each.name, path, digest, labels: labelsOf(each) }));
  });
  const rules = {
    project: config.name,
    folder: project.folder,
    command: compose.upCommand(project, config),
    services,
  };
  if (target.host !== undefined) await client.call('changeAdoption', { body: { rules } });
  const note = (text: string, names: string[]): void => {
    if (names.length > 0) io.err(`weir: ${text}: ${printable(names.join(', '))}\n`);
  };
  const names = known.map(({ name }) => name);
  note(
    'no rules for services that were not seen',
    config.services.filter((each) => !names.includes(each)),
  );
  note(
    'no rules for services that are not in the Compose file',
    all.map(({ name }) => name).filter((each) => !names.includes(each)),
  );
  note(
    'Compose will recreate the containers, and these lose files that are in no volume',
    await servicesWithFiles(target, names),
  );
  const command = compose.upCommand(project, config, process.cwd());
  io.out(
    `Wrote ${printable(files.map(({ path }) => shown(path)).join(', '))}. Check it, then run: ${command}\n`,
  );
}
