/**
 * Finds the data folders of dockerd and containerd, usually /var/lib/docker and /var/lib/containerd. weir reads
 * containers and images from there when Docker's API does not answer, so it cannot ask the API for the location either.
 * Instead, it looks at the files that the running process has open, and caches the result while the folder exists.
 */
import { existsSync } from 'node:fs';
import type { DockerFolder } from './docker-folder.ts';
import { processFolder } from '../../base/kernel/index.ts';

/** Every version of dockerd keeps this file of its data folder open, so the folder is found among its open files. */
const OPEN_FILE = '/volumes/metadata.db';
const CONTAINERD_FILE = '/io.containerd.metadata.v1.bolt/meta.db';

let known: DockerFolder | undefined;
let knownContainerd: string | undefined;

/** Returns dockerd's data folder as a path that this process can open; undefined while dockerd does not run. */
export function dockerFolder(): DockerFolder | undefined {
  if (known !== undefined && existsSync(known.path)) return known;
  const found = processFolder('dockerd', OPEN_FILE);
  known = found && { path: found.path, mounts: `/proc/${found.pid}/mounts` };
  return known;
}

/** Returns containerd's data folder as a path that this process can open; undefined while containerd does not run. */
export function containerdFolder(): string | undefined {
  if (knownContainerd === undefined || !existsSync(knownContainerd))
    knownContainerd = processFolder('containerd', CONTAINERD_FILE)?.path;
  return knownContainerd;
}
