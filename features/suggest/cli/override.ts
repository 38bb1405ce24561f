/**
 * `weir policy suggest --override`: writes the rules that weir proposes from observed connections, as the labels
 * `weir.ingress` and `weir.egress`, into a file that the next `docker compose up` reads. That is usually an override
 * file that weir owns, such as `compose.override.yaml`. If the project is started with `-f` or COMPOSE_FILE, Compose
 * reads no override by itself, so weir adds the labels to the user's last file instead. A later run only adds
 * (additions.ts).
 */
import { createHash } from 'node:crypto';
import { existsSync } from 'node:fs';
import { basename, relative, resolve } from 'node:path';
import { type Client, CommandError, type Io, printable } from '../../../base/command/index.ts';
import type { api } from '../../../base/core/index.ts';
import type { ContainerSummary } from '../../../driver/index.ts';
import * as compose from '../../adopt/index.ts';
import { addedLines } from './additions.ts';
import { byService, type Destination, type Edit, planEdits } from './edits.ts';
import type { OverrideOptions } from './labels.ts';

export interface Target extends Destination {
  /** Docker's API and its containers; undefined if Docker does not answer. */
  host: { docker: compose.Docker; containers: ContainerSummary[] } | undefined;
  /** Whether the agent's records of written rules could be read. */
  isRecorded: boolean;
}

const OTHER_FILE = 'write another one, as with --override compose.weir.yaml';
/** Matches paths of temporary files and caches, whose loss needs no warning. */
const SCRATCH = /^\/(tmp|run|dev|var\/(tmp|run|cache|log|lock))(\/|$)|__pycache__|\/\.cache(\/|$)/;

/** Shortens a path below the current folder for messages. */
const shown = (path: string): string => (path.startsWith(`${process.cwd()}/`) ? relative('.', path) : path);

/**
 * Connects to Docker. Returns undefined if the user has no access to the agent's records or to Docker; the project is
 * then found from the files alone.
 */
async function openHost(adoption: api.Adoption | undefined): Promise<Target['host']> {
  if (adoption === undefined) return undefined;
  try {
    const docker = new compose.Docker(adoption.dockerSocket);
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

async function readConfig(project: compose.Project, io: Io): Promise<Pick<Target, 'config' | 'isPartial'>> {
  try {
    // weir's own file may have rules for a service that is gone, which Compose refuses.
    const files = project.files.filter(
      (file) => existsSync(file) && !compose.isOwnFile(compose.readText(file)),
    );
    return { config: await compose.askCompose({ ...project, files }, io.env), isPartial: false };
  } catch (error) {
    if (!(error instanceof compose.ComposeFailed)) throw error;
    const config = compose.guessConfig(project, io.env);
    if (config.services.length === 0) throw new CommandError(`cannot read the project: ${error.message}`);
    io.err(
      `weir: took the services from the files themselves, without any that they include, because ${printable(error.message)}\n`,
    );
    return {
      config,
      isPartial: project.files.some((file) => /^include:/m.test(compose.readText(file) ?? '')),
    };
  }
}

/**
 * Chooses the file for the rules: the one that weir has written to before, or else an override file if the user's
 * Compose command would read one, or else the user's last file.
 */
function chooseFile(
  { files, namedBy, folder }: compose.Project,
  options: OverrideOptions,
  written: Target['written'],
): Pick<Target, 'path' | 'isInPlace'> {
  const isRecorded = (file: string): boolean => written?.services.some(({ path }) => path === file) === true;
  const isKnown = (file: string): boolean =>
    isRecorded(file) || compose.isSuggestedInto(compose.readText(file));
  // Until the next `up`, the containers do not name the file that weir has written.
  const unread =
    written?.folder === folder
      ? written.services.map(({ path }) => path).findLast((path) => existsSync(path))
      : undefined;
  const known =
    typeof options.override === 'string' ? resolve(options.override) : (files.findLast(isKnown) ?? unread);
  if (known !== undefined)
    return {
      path: known,
      isInPlace: existsSync(known) && isKnown(known) && !compose.isOwnFile(compose.readText(known)),
    };
  if (namedBy !== 'default' && options.composeFile === undefined)
    return { path: files.at(-1)!, isInPlace: true };
  return { path: files[1] ?? compose.usualOverride(files[0]!), isInPlace: false };
}

/** Throws unless the file is missing, or is weir's own and unchanged. */
function requireOwn(path: string): void {
  if (existsSync(path) && !compose.isOwnFile(compose.readText(path)))
    throw new CommandError(`${shown(path)} is your own file`, { hint: OTHER_FILE });
}

/** Finds the project as Compose does, and the file for its rules. Throws CommandError. */
export async function findTarget(io: Io, client: Client, options: OverrideOptions): Promise<Target> {
  const adoption = await client.call('getAdoption').catch(() => undefined);
  const host = await openHost(adoption);
  const project = chooseProject(host, options, io.env);
  const { config, isPartial } = await readConfig(project, io);
  const written = adoption?.rules?.find((each) => each.project === config.name);
  const { path, isInPlace } = chooseFile(project, options, written);
  if (!isInPlace) requireOwn(path);
  const isRead = project.files.includes(path) || (project.namedBy === 'default' && options.override === true);
  const files = isRead ? {} : { files: [...project.files, path], namedBy: 'flags' as const };
  return {
    project: { ...project, name: config.name, ...files },
    config,
    isPartial,
    path,
    isInPlace,
    written,
    host,
    isRecorded: adoption !== undefined,
  };
}

/** Returns the new text of each file. Throws CommandError. */
function editedFiles(target: Target, all: readonly api.PolicySuggestion[]): Edit[] {
  if (!target.isInPlace) requireOwn(target.path);
  try {
    return planEdits(target, all);
  } catch (error) {
    if (!(error instanceof compose.NotEditable)) throw error;
    throw new CommandError(`cannot add the rules to ${shown(target.path)}: ${error.message}`, {
      hint: OTHER_FILE,
    });
  }
}

/** Returns the record by which `weir status` notices that the rules are not in force, or have vanished. */
function writtenRules({ project, config }: Target, files: readonly Edit[]): api.WrittenRules {
  const services = files.flatMap(({ path, text, labels: all }) => {
    const digest = createHash('sha256').update(text).digest('hex');
    return [...byService(all)].map(([name, labels]) => {
      // Only Compose knows what a variable becomes. Without a digest, the status accepts any value.
      if (Object.values(labels).some((value) => /\$[{a-z_]/i.test(value.replaceAll('$$', ''))))
        return { name, path, digest: '', labels };
      const values = Object.entries(labels).map(
        ([key, value]) => [key, value.split('$$').join('$')] as const,
      );
      return { name, path, digest, labels: Object.fromEntries(values) };
    });
  });
  return {
    project: config.name,
    folder: project.folder,
    command: compose.upCommand(project, config),
    services,
  };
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
  const describe = async ({ Id, Labels }: ContainerSummary): Promise<string[]> => {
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

async function printNotes(
  io: Io,
  target: Target,
  files: readonly Edit[],
  all: readonly api.PolicySuggestion[],
): Promise<void> {
  const note = (text: string, names: string[]): void => {
    if (names.length > 0) io.err(`weir: ${text}: ${printable(names.join(', '))}\n`);
  };
  const names = files.flatMap(({ labels, left }) => [...labels, ...left]).map(({ service }) => service);
  const changed = files.flatMap(({ labels }) => labels).filter(({ before, after }) => before !== after);
  note(
    'no rules for services that were not seen',
    target.config.services.filter((each) => !names.includes(each)),
  );
  note(
    'no rules for services that are not in the Compose file',
    all.map(({ name }) => name).filter((each) => !names.includes(each)),
  );
  note(
    'your own labels stay as they are, and do not list',
    files.flatMap(({ left }) => left.flatMap(addedLines)),
  );
  note(
    'Compose will recreate the containers, and these lose files that are in no volume',
    await servicesWithFiles(
      target,
      changed.map(({ service }) => service),
    ),
  );
}

/** Adds the rules to the target, and prints the difference if the project had some before. Throws CommandError. */
export async function writeRules(
  io: Io,
  client: Client,
  target: Target,
  all: readonly api.PolicySuggestion[],
): Promise<void> {
  const { project, config } = target;
  const files = editedFiles(target, all);
  if (files.length === 0)
    throw new CommandError(`no connections of the project ${printable(config.name)} were seen`, {
      hint: 'use its containers for a while, or name another one with --project',
    });
  const changed = files.filter(({ path, text }) => text !== compose.readText(path));
  for (const { path, text } of changed) compose.writeText(path, text);
  if (target.isRecorded)
    await client.call('changeAdoption', { body: { rules: writtenRules(target, files) } });
  await printNotes(io, target, files, all);
  const labels = files.flatMap((file) => file.labels);
  const isFirst = target.written === undefined && labels.every(({ before }) => before === undefined);
  for (const name of files.flatMap(({ gone }) => gone))
    io.out(`- ${printable(name)}: the project no longer has this service\n`);
  if (!isFirst) for (const line of labels.flatMap(addedLines)) io.out(`+ ${printable(line)}\n`);
  const names = (edits: Edit[]): string => printable(edits.map(({ path }) => shown(path)).join(', '));
  const command = compose.upCommand(project, config, process.cwd());
  io.out(
    changed.length === 0
      ? `Nothing to add to ${names(files)}.\n`
      : `Wrote ${names(changed)}. Check it, then run: ${command}\n`,
  );
}
