/**
 * Finds the containers that dockerd is starting, the most advanced one first. dockerd mounts the root file system
 * before it requests an address; Docker 28 also mounts the network namespace. `docker restart` keeps the root file
 * system mounted.
 */
import { readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import type { ContainerFile } from './container-file.ts';
import { readSandboxes } from './sandbox-record.ts';

/** Storage drivers that use no mounts on the host. */
const WITHOUT_MOUNT = new Set(['btrfs', 'vfs']);

/**
 * Maximum duration of a start. A container that was mounted so long before another one is not starting: something else
 * uses it, for example `docker cp`.
 */
const MAX_START_MS = 10_000;

/**
 * A container that was mounted so recently is certainly starting, because dockerd requests an address right after the
 * mount.
 */
const CERTAIN_MS = 100;

export interface StartSigns {
  /** Wall time in milliseconds. */
  now: number;
  /** Docker's data folder. */
  folder: string;
  /** Mount points of dockerd, the oldest first. */
  mounts: string[];
  /** Wall time in milliseconds of each container's last stop, with which a restart begins. */
  stoppedAt: ReadonlyMap<string, number>;
  /** Wall time in milliseconds at which the last `docker cp` from each container began. */
  copiedAt: ReadonlyMap<string, number>;
}

interface Mounted {
  file: ContainerFile;
  layer: string;
  /** Position in the list of mounts. */
  at: number;
}

/** Kind of evidence, the most reliable first, and its time or position. */
type Rank = [number, number];

export interface StartedContainer {
  file: ContainerFile;
  /** False if something else may use the container's files, for example `docker commit`. */
  isCertain: boolean;
}

/** Returns the containers that are starting. `stopped` are all containers without a process. */
export function startedContainers(stopped: ContainerFile[], signs: StartSigns): StartedContainer[] {
  const mounted = stopped.flatMap((file) => {
    const layer = readLayer(signs.folder, file);
    const at = signs.mounts.findIndex((mount) => mount.split('/').includes(layer));
    return at < 0 ? [] : [{ file, layer, at }];
  });
  if (mounted.length === 0) {
    const only = stopped.length === 1 ? stopped.filter(isWithoutMount) : [];
    return only.map((file) => ({ file, isCertain: false }));
  }
  const times = startTimes(mounted, signs);
  const newest = Math.max(...[...times.values()].filter(Number.isFinite));
  const namespaces = startedNamespaces(signs);
  const rankOf = ({ id, sandbox }: ContainerFile): Rank => {
    const namespace = namespaces.get(id);
    if (namespace !== undefined && !sandbox.startsWith(namespace.name)) return [0, namespace.at];
    const time = times.get(id) ?? 0;
    return [time < newest - MAX_START_MS ? 2 : 1, time];
  };
  const isCopied = ({ file, layer }: Mounted): boolean =>
    mountTime(signs.folder, file, layer) > 0 &&
    (times.get(file.id) ?? 0) <= (signs.copiedAt.get(file.id) ?? 0);
  // dockerd locks a container while it copies files from it, so it cannot start then.
  const ranked = mounted
    .filter((item) => !isCopied(item))
    .map(({ file, at }) => ({ file, at, rank: rankOf(file) }));
  return ranked
    .toSorted((a, b) => compare(a.rank, b.rank) || a.at - b.at)
    .map(({ file, rank: [kind, time] }) => ({
      file,
      isCertain: kind === 0 || signs.now - time < CERTAIN_MS,
    }));
}

function isWithoutMount({ storage }: ContainerFile): boolean {
  return WITHOUT_MOUNT.has(storage);
}

/** Returns the name of the folder that is mounted for the container. */
function readLayer(folder: string, { id, storage }: ContainerFile): string {
  try {
    return readFileSync(join(folder, 'image', storage, 'layerdb/mounts', id, 'mount-id'), 'utf8');
  } catch {
    return id; // containerd's image store
  }
}

/** Returns the last mounted network namespace of each container. */
function startedNamespaces({ folder, mounts }: StartSigns): Map<string, { name: string; at: number }> {
  const owners = readSandboxes(folder);
  const found = new Map<string, { name: string; at: number }>();
  for (const [at, mount] of mounts.entries()) {
    const name = mount.slice(mount.lastIndexOf('/') + 1);
    const owner = owners.get(name);
    if (owner !== undefined) found.set(owner, { name, at });
  }
  return found;
}

/**
 * Returns the wall time of the last mount in milliseconds. Mounting changes the modification time of the layer's
 * folder.
 */
function mountTime(folder: string, { storage }: ContainerFile, layer: string): number {
  return statSync(join(folder, storage, layer), { throwIfNoEntry: false })?.mtimeMs ?? 0;
}

/**
 * Returns when each container began to start. A restart begins with the stop, any other start with the mount. A stop
 * that has not been reported yet counts as the latest one. File times have a low resolution, so the order of mounts is
 * used too.
 */
function startTimes(mounted: Mounted[], { folder, stoppedAt }: StartSigns): Map<string, number> {
  const times = new Map<string, number>();
  let mountedAt = 0;
  for (const { file, layer } of mounted.toSorted((a, b) => a.at - b.at)) {
    mountedAt = Math.max(mountedAt, mountTime(folder, file, layer));
    const time = Math.max(mountedAt, stoppedAt.get(file.id) ?? 0);
    times.set(file.id, time < file.finishedAt ? Infinity : time);
  }
  return times;
}

function compare([a, since]: Rank, [b, other]: Rank): number {
  if (a !== b) return a - b;
  return since === other ? 0 : since - other; // both can be infinite
}
