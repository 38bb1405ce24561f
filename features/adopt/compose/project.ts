/**
 * `weir adopt` and `weir policy suggest` write settings into a project's Compose files. They take effect only in a file
 * that the user's next `docker compose up` reads. So this file finds Compose projects, and the files that the user
 * passes to Compose for each.
 *
 * For a project with containers, Compose has recorded the files of the last `up` in their labels. For one without, the
 * files are those that Compose would find by itself in the folder.
 */
import { existsSync, realpathSync, statSync } from 'node:fs';
import { basename, dirname, join, resolve } from 'node:path';
import type { ContainerSummary } from '../../../driver/index.ts';
import { CONFIG_HASH, type Labels, PROJECT, SERVICE } from '../docker.ts';
import { COMPOSE_FILES, isOwnFile, overrideBeside, readText } from './files.ts';

type Environment = Record<string, string | undefined>;

export interface Project {
  /** The project's name. For a project without containers, it is undefined until Compose has read the files. */
  name: string | undefined;
  folder: string;
  /** The files in the order in which Compose merges them. Each path is absolute. */
  files: string[];
  envFiles: string[];
  /** How the files are named to Compose: by their default names, by COMPOSE_FILE, or by `-f`. */
  namedBy: 'default' | 'variable' | 'flags';
  /** The service of each of its containers, except those of `docker compose run`. */
  instances?: string[];
}

const real = (path: string): string => (existsSync(path) ? realpathSync(path) : resolve(path));

/** Returns a variable of Compose itself, from the environment or from the file `.env`. */
export function composeVariable(name: string, folder: string, env: Environment): string | undefined {
  const file = join(folder, '.env');
  const text = statSync(file, { throwIfNoEntry: false })?.isFile() === true ? textOrNothing(file) : '';
  const line = new RegExp(String.raw`^\s*(?:export\s+)?${name}\s*[=:][ \t]*(?:"(.*?)"|'(.*?)'|(.*))`, 'gm');
  const [, double, single, plain] = [...text.matchAll(line)].at(-1) ?? [];
  return env[name] || (double ?? single ?? plain?.replace(/\s+#.*/, '').trim()) || undefined;
}

function textOrNothing(path: string): string {
  try {
    return readText(path) ?? '';
  } catch {
    return '';
  }
}

/** Returns the files that a plain `docker compose` reads in a folder; undefined if it finds none there. */
function filesFoundIn(folder: string, env: Environment): Pick<Project, 'files' | 'namedBy'> | undefined {
  const listed = composeVariable('COMPOSE_FILE', folder, env);
  const separator = composeVariable('COMPOSE_PATH_SEPARATOR', folder, env) ?? ':';
  if (listed !== undefined)
    return { files: listed.split(separator).map((file) => resolve(folder, file)), namedBy: 'variable' };
  const file = COMPOSE_FILES.map((name) => join(folder, name)).find((path) => existsSync(path));
  return file === undefined
    ? undefined
    : { files: [file, overrideBeside(file) ?? []].flat(), namedBy: 'default' };
}

/**
 * Describes a project from a container's labels. If it was started with the files that Compose finds by itself, the
 * result has the files that Compose would find now.
 */
function fromLabels(labels: Labels, env: Environment): Project {
  const folder = labels[`${PROJECT}.working_dir`] ?? '';
  const paths = (label: string): string[] =>
    (labels[`${PROJECT}.${label}`] ?? '')
      .split(',')
      .flatMap((path) => (path === '' ? [] : resolve(folder, path)));
  const [used, found] = [paths('config_files'), folder === '' ? undefined : filesFoundIn(folder, env)];
  // Ignore weir's override file in the comparison: a container's labels are not updated when weir adds or removes it.
  const isOfUser = (path: string): boolean =>
    existsSync(path) ? !isOwnFile(textOrNothing(path)) : !/\.override\.ya?ml$/.test(path);
  const ofUser = (files: readonly string[]): string => files.filter(isOfUser).map(real).join();
  const isUsual = found !== undefined && ofUser(found.files) === ofUser(used);
  const files = isUsual ? found : { files: used, namedBy: 'flags' as const };
  // Compose reads .env by itself only if no other file is named.
  const named = paths('environment_file');
  const envFiles = named.join() === join(folder, '.env') ? [] : named;
  return { name: labels[PROJECT], folder, envFiles, ...files };
}

/**
 * Returns each project that has containers. A container needs Compose's config hash to count, because it can inherit
 * the project's name from an image that Compose has built.
 */
export function listProjects(containers: readonly ContainerSummary[], env: Environment): Project[] {
  const newest = new Map<string, Labels>();
  // The last `set` below wins, so each project gets the labels of its newest container. Containers of `docker compose
  // run` sort first, and count only if the project has no other.
  const rank = ({ Labels: labels, Created }: ContainerSummary): number =>
    labels?.['com.docker.compose.oneoff'] === 'True' ? 0 : Created;
  for (const { Labels: labels } of containers.toSorted((a, b) => rank(a) - rank(b)))
    if (labels?.[PROJECT] !== undefined && CONFIG_HASH in labels) newest.set(labels[PROJECT], labels);
  const instancesOf = (name: string): string[] =>
    containers.flatMap(({ Labels: labels }) =>
      labels?.[PROJECT] === name && labels['com.docker.compose.oneoff'] === 'False'
        ? (labels[SERVICE] ?? [])
        : [],
    );
  return [...newest]
    .toSorted(([a], [b]) => (a < b ? -1 : 1))
    .map(([name, labels]) => ({ ...fromLabels(labels, env), instances: instancesOf(name) }));
}

/** How the user has selected a project: by the current folder, and optionally by name or files. */
export interface Choice {
  folder: string;
  /** The values of `--project` and `--compose-file`. */
  name?: string | undefined;
  files?: readonly string[] | undefined;
}

/**
 * Returns the projects that a user's choice refers to: those with containers, or else a new one from the Compose files.
 * Empty if there are neither. Several projects can share a folder and files.
 */
export function findProjects(
  containers: readonly ContainerSummary[],
  choice: Choice,
  env: Environment,
): Project[] {
  const { name, folder } = choice;
  const withContainers = listProjects(containers, env).filter(
    (project) => (name ?? project.name) === project.name,
  );
  const files = choice.files?.map((file) => resolve(folder, file)) ?? [];
  if (files[0] !== undefined) {
    const using = withContainers.filter((project) => project.files.map(real).includes(real(files[0]!)));
    const all = using.length > 0 ? using : [{ name, folder: dirname(files[0]), envFiles: [] }];
    return all.map((project) => ({ ...project, files, namedBy: 'flags' }));
  }
  // Like Compose, search the parent folders too.
  for (let at = real(folder); ; at = dirname(at)) {
    const isHere = (project: Project): boolean =>
      project.folder !== '' &&
      [project.folder, ...project.files.map(dirname)].some((path) => real(path) === at);
    if (withContainers.some(isHere)) return withContainers.filter(isHere);
    if (name !== undefined && withContainers.length > 0) return withContainers;
    const found = filesFoundIn(at, env);
    if (found !== undefined)
      return [
        { name, folder: found.namedBy === 'default' ? at : dirname(found.files[0]!), envFiles: [], ...found },
      ];
    if (at === dirname(at)) return [];
  }
}

/** Returns the name that Compose gives a project without `-p`. `inFile` is the `name` of its Compose file. */
export function usualName({ folder }: Project, inFile: unknown, env: Environment): string {
  const name =
    composeVariable('COMPOSE_PROJECT_NAME', folder, env) ??
    (typeof inFile === 'string' ? inFile : basename(folder));
  return name.toLowerCase().replace(/[^-\w]/g, '');
}
