/**
 * Produces the warnings of `weir status` for Compose projects that do not run as weir has set them up. The agent has
 * records of three things, and one pure function here checks each:
 * - "Moves": runs of `weir adopt` that have begun to replace a project's networks, and have not finished.
 * - Adopted projects, which `weir adopt` has switched from Docker's bridge to weir. Compose can take them back.
 * - "Written rules": labels that `weir policy suggest` has put into Compose files. They take effect only when the user
 *   recreates the containers, and they vanish with the file, as after a new clone.
 */
import { createHash } from 'node:crypto';
import { resolve } from 'node:path';
import { type api, remembering } from '../../base/core/index.ts';
import { labelIn, parseContent } from './compose/marked-lines.ts';
import { shellWord } from './compose/shell-word.ts';

const PROJECT = 'com.docker.compose.project';
const SERVICE = 'com.docker.compose.service';
const CONFIG_HASH = 'com.docker.compose.config-hash';
const VERSION = 'com.docker.compose.version';
const CONFIG_FILES = 'com.docker.compose.project.config_files';
/** The most files in a cache. */
const MAX_FILES = 16;

interface Labelled {
  name: string;
  labels?: Record<string, string>;
}

export function moveDifferences(moves: readonly api.PendingMove[]): string[] {
  return moves.map(
    ({ title }) => `the move of ${title} has not ended: unless weir adopt is still running, run it again`,
  );
}

/** Returns a message for each adopted project that has a bridge network again. */
export function bridgeDifferences(
  projects: readonly api.AdoptedProject[],
  networks: readonly (Labelled & { driver?: string })[],
): string[] {
  // The names are sorted below, because Docker lists networks in a random order. `weir status` reports a difference
  // only if consecutive checks return the same text.
  const bridges = networks.filter(({ driver }) => driver === 'bridge');
  return projects.flatMap(({ name, folder, networks: adoptedNetworks }) => {
    const names = bridges
      .filter((each) => adoptedNetworks.includes(each.name) || each.labels?.[PROJECT] === name)
      .map((each) => each.name)
      .toSorted();
    if (names.length === 0) return [];
    const command = `weir adopt -p ${shellWord(name)}`;
    return `the adopted project ${name} runs on a bridge again (${names.join(', ')}): run ${command} in ${folder}, or ${command} --undo`;
  });
}

/**
 * Returns a message for each adopted project that has a network without the hash that its Compose, from 2.31 on, had given
 * it (compose/network-hash.ts).
 */
export function hashDifferences(
  projects: readonly api.AdoptedProject[],
  networks: readonly Labelled[],
): string[] {
  const unhashed = networks.filter(
    ({ labels = {} }) =>
      !(CONFIG_HASH in labels) && (labels[VERSION] ?? '').localeCompare('2.31', 'en', { numeric: true }) >= 0,
  );
  return projects
    .filter(({ name }) => unhashed.some(({ labels }) => labels?.[PROJECT] === name))
    .map(
      ({ name, folder }) =>
        `Compose would not apply a change to the networks of the adopted project ${name}: take it down and up once, in ${folder}`,
    );
}

/**
 * Returns a message for each adopted project whose containers do not have the names of their services. Compose leaves
 * out all aliases when it connects them to a network that it has replaced.
 */
export function nameDifferences(
  projects: readonly api.AdoptedProject[],
  networks: readonly Labelled[],
  running: readonly (Labelled & { networks: ReadonlyMap<string, { aliases: string[] }> })[],
): string[] {
  return projects.flatMap(({ name, folder, command }) => {
    const own = networks.filter(({ labels }) => labels?.[PROJECT] === name);
    const services = running.flatMap(({ labels = {}, networks: joined }) => {
      const service = labels[SERVICE] ?? '';
      const isNameless = own.some((each) => joined.get(each.name)?.aliases.includes(service) === false);
      return labels[PROJECT] === name && CONFIG_HASH in labels && !isOneOff(labels) && isNameless
        ? service
        : [];
    });
    if (services.length === 0) return [];
    const names = [...new Set(services)].toSorted().join(', ');
    return `the adopted project ${name} has lost the DNS names ${names}: run ${command.replace(' up -d', '$& --force-recreate')} in ${folder}`;
  });
}

type WrittenService = api.WrittenRules['services'][number];

/** The written rules of a service are `waiting` for a new container, or have `vanished` from the files. */
type RuleState = 'in force' | 'waiting' | 'vanished';

/** Returns the content of a Compose file; empty if it is not YAML. It is cached, because the comparison repeats. */
const contentOf = remembering((text: string): object => {
  try {
    return parseContent(text) ?? {};
  } catch {
    return {};
  }
}, MAX_FILES);

/**
 * Compares the labels of one container with the written ones. While the file is as weir has written it, they must be
 * equal. After the user has edited it, any value suffices, and the label may be in any file of the project.
 */
function ruleState(
  { name, path, digest, labels: wanted }: WrittenService,
  labels: Record<string, string>,
  read: (path: string) => string,
): RuleState {
  const [text, keys] = [read(path), Object.keys(wanted)];
  if (createHash('sha256').update(text).digest('hex') === digest)
    return keys.every((key) => labels[key] === wanted[key]) ? 'in force' : 'waiting';
  const lacking = keys.filter((key) => !(key in labels));
  const isInFile = (key: string): boolean => labelIn(contentOf(text), name, key) !== undefined;
  if (lacking.length > 0) return lacking.every(isInFile) ? 'waiting' : 'vanished';
  // The container has its rules, but the next one may not. Files that the agent cannot see, or that refer to others,
  // prove nothing.
  const all = [text, ...(labels[CONFIG_FILES]?.split(',') ?? []).map(read)].join('\n');
  if (all.trim() === '' || /^\s*(include|extends|label_file):/m.test(all)) return 'in force';
  return keys.every((key) => all.includes(key)) ? 'in force' : 'vanished';
}

/**
 * Returns messages for the projects whose written rules are not in force, or have vanished. `read` returns the text of
 * a file, or '' if it is missing.
 */
export function ruleDifferences(
  written: readonly api.WrittenRules[],
  running: readonly Labelled[],
  read: (path: string) => string,
): string[] {
  return written.flatMap(({ project, folder, command, services }) => {
    const readOnce = remembering((path: string) => read(resolve(folder, path)), MAX_FILES);
    const containers = running
      .map(({ labels = {} }) => labels)
      .filter((labels) => labels[PROJECT] === project && !isOneOff(labels));
    const states = services.map((service) =>
      containers
        .filter((labels) => labels[SERVICE] === service.name)
        .map((labels) => ruleState(service, labels, readOnce)),
    );
    const message = (state: RuleState, text: string): string[] => {
      const found = services.filter((_service, at) => states[at]!.includes(state));
      const names = found.map(({ name }) => name).toSorted();
      return found.length === 0 ? [] : [`the rules for ${names.join(', ')} in ${found[0]!.path} ${text}`];
    };
    const suggest = `weir policy suggest --project ${shellWord(project)}`;
    return [
      ...message('waiting', `are not in force: run ${command} in ${folder}`),
      ...message(
        'vanished',
        `have vanished: write them again with ${suggest} --override in ${folder}, or do without them with ${suggest} --forget`,
      ),
    ];
  });
}

/** Returns whether `docker compose run` has started a container. Such a container is not recreated, and ends by itself. */
function isOneOff(labels: Record<string, string>): boolean {
  return labels['com.docker.compose.oneoff'] === 'True';
}
