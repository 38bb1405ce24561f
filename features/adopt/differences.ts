/**
 * Produces the warnings of `weir status` for Compose projects that do not run as weir has set them up. The agent has
 * records of three things, and one pure function here checks each:
 * - "Moves": runs of `weir adopt` that have begun to replace a project's networks, and have not finished.
 * - Adopted projects, which `weir adopt` has switched from Docker's bridge to weir. On a bridge again, no rule applies.
 * - "Written rules": labels that `weir policy suggest` has put into Compose files. They take effect only when the user
 *   recreates the containers.
 */
import { createHash } from 'node:crypto';
import type { api } from '../../base/core/index.ts';
import { shellWord } from './compose/shell-word.ts';

const PROJECT = 'com.docker.compose.project';
const SERVICE = 'com.docker.compose.service';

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
 * Returns a message for each project whose written rules are not in force. `read` returns the text of a file, or '' if
 * it is missing. While the file is as weir has written it, containers must have exactly those labels. After the user
 * has edited it, any rules suffice, and are expected only as long as the file has some.
 */
export function ruleDifferences(
  written: readonly api.WrittenRules[],
  running: readonly Labelled[],
  read: (path: string) => string,
): string[] {
  return written.flatMap(({ project, folder, command, services }) => {
    const lacking = services.filter(({ name, path, digest, labels: wanted }) => {
      const containers = running.filter(
        ({ labels = {} }) => labels[PROJECT] === project && labels[SERVICE] === name && !isOneOff(labels),
      );
      // The service's containers that lack a written label, or have another value for it.
      const outdated = containers.filter(({ labels = {} }) =>
        Object.entries(wanted).some(([key, value]) => labels[key] !== value),
      );
      if (outdated.length === 0) return false;
      const text = read(path);
      if (createHash('sha256').update(text).digest('hex') === digest) return true;
      // The user has edited the file. It counts as still having the rules if it has the start of each label's value.
      const hasNone = ({ labels = {} }: Labelled): boolean =>
        Object.keys(wanted).every((key) => !(key in labels));
      return (
        outdated.some(hasNone) &&
        Object.values(wanted).every((value) => text.includes(value.split(/[\n,$]/)[0]!))
      );
    });
    if (lacking.length === 0) return [];
    const names = lacking.map(({ name }) => name).join(', ');
    return `the rules for ${names} in ${lacking[0]!.path} are not in force: run ${command} in ${folder}`;
  });
}

/** Returns whether `docker compose run` has started a container. Such a container is not recreated, and ends by itself. */
function isOneOff(labels: Record<string, string>): boolean {
  return labels['com.docker.compose.oneoff'] === 'True';
}
