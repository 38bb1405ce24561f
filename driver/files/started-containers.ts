/**
 * A container should get its previous address again, but before Docker 29, dockerd's request for an address does not
 * name the container. This file guesses which of the stopped containers dockerd is starting, for address-claimants.ts.
 * It returns the most advanced one first, because that one requests its address next.
 *
 * The evidence is dockerd's mounts. dockerd mounts a container's root file system (its "layer") before it requests an
 * address, and Docker 28 also mounts the network namespace. Two things can mislead: `docker cp` and `docker commit`
 * mount the layer without a start, and `docker restart` keeps it mounted, so the time of the stop counts instead.
 *
 * For example, `web` and `db` are stopped. `db` was mounted a minute ago by `docker commit`, and `web` 20 ms ago. The
 * result is `web` (certain), then `db` (uncertain).
 */
import { existsSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import type { ContainerFile } from './container-file.ts';
import { MountTable } from './mount-table.ts';
import { readSandboxesOf } from './sandbox-record.ts';

/** Storage drivers that use no mounts on the host. */
const WITHOUT_MOUNT = new Set(['btrfs', 'vfs']);

/**
 * The maximum duration of a start. A container that was mounted this much earlier than another one is probably not
 * starting, but in use by something else, such as `docker cp`.
 */
const MAX_START_MS = 10_000;

/**
 * A container that was mounted so recently is certainly starting, because dockerd requests an address right after the
 * mount.
 */
const CERTAIN_MS = 100;

/** The evidence from which a start is inferred. */
export interface StartSigns {
  /** Wall time in milliseconds. */
  now: number;
  /** Docker's data folder. */
  folder: string;
  /** Reads the mount table of dockerd, which has two lines for each running container. */
  readMounts: () => MountTable;
  /** Wall time in milliseconds of each container's last stop, with which a restart begins. */
  stoppedAt: ReadonlyMap<string, number>;
  /** Wall time in milliseconds at which the last `docker cp` from each container began. */
  copiedAt: ReadonlyMap<string, number>;
}

/** A stopped container. `layer` is the name of the folder that Docker mounts as its root file system. */
interface Candidate {
  file: ContainerFile;
  layer: string;
}

interface Mounted extends Candidate {
  /** Position in the list of mounts. */
  at: number;
  /** Wall time of the mount in milliseconds, or 0 if it is unknown. */
  mountedAt: number;
}

/**
 * A sort key: the kind of evidence, and then its position in the mount table (kind 0) or its time. Kind 0 is a newly
 * mounted network namespace, 1 a recently mounted root file system, and 2 one that was mounted long before the newest.
 */
type Rank = [number, number];

export interface StartedContainer {
  file: ContainerFile;
  /** False if something else may use the container's files, for example `docker commit`. */
  isCertain: boolean;
}

/** Returns the containers that are starting. `stopped` are all containers without a process. */
export function startedContainers(stopped: ContainerFile[], signs: StartSigns): StartedContainer[] {
  const candidates = stopped
    .map((file) => ({ file, layer: readLayer(signs.folder, file) }))
    .filter((candidate) => mayBeMounted(signs.folder, candidate));
  const [firstCandidate] = candidates;
  if (firstCandidate !== undefined && candidates.length === 1 && isJustMounted(firstCandidate, signs))
    return [{ file: firstCandidate.file, isCertain: true }];
  const mounts = candidates.length === 0 ? new MountTable('') : signs.readMounts();
  const mounted = candidates.flatMap(({ file, layer }) => {
    const at = mounts.firstWithin(layer);
    if (at === undefined) return [];
    return [{ file, layer, at, mountedAt: mountTime(signs.folder, { file, layer }, mounts.workdirAt(at)) }];
  });
  if (mounted.length === 0) {
    // btrfs and vfs leave no mount to look for, so there is a guess only if exactly one container is stopped.
    const single = stopped.length === 1 ? stopped.filter(isWithoutMount) : [];
    return single.map((file) => ({ file, isCertain: false }));
  }
  const times = startTimes(mounted, signs);
  const newest = Math.max(...[...times.values()].filter(Number.isFinite));
  const namespaces = startedNamespaces(mounted, signs.folder, mounts);
  const rankOf = ({ id, sandbox }: ContainerFile): Rank => {
    const namespace = namespaces.get(id);
    // A namespace other than the one in the container's file belongs to a start that is in progress.
    if (namespace !== undefined && !sandbox.startsWith(namespace.name)) return [0, namespace.at];
    const time = times.get(id) ?? 0;
    return [time < newest - MAX_START_MS ? 2 : 1, time];
  };
  const isCopied = ({ file, mountedAt }: Mounted): boolean =>
    mountedAt > 0 && (times.get(file.id) ?? 0) <= (signs.copiedAt.get(file.id) ?? 0);
  // dockerd locks a container while it copies files from it, so it cannot start then.
  const ranked = mounted
    .filter((item) => !isCopied(item))
    .map(({ file, at }) => ({ file, at, rank: rankOf(file) }));
  return ranked
    .toSorted((a, b) => compareRanks(a.rank, b.rank) || a.at - b.at)
    .map(({ file, rank: [kind, time] }) => ({
      file,
      isCertain: kind === 0 || signs.now - time < CERTAIN_MS,
    }));
}

/** Whether a container has the storage driver overlay2, which creates the mount point for each mount. */
function hasOwnMountPoint({ file, layer }: Candidate): boolean {
  return file.storage === 'overlay2' && layer !== file.id;
}

/** Returns false if a candidate's layer has no mount point. */
function mayBeMounted(folder: string, candidate: Candidate): boolean {
  const layer = join(folder, 'overlay2', candidate.layer);
  return !hasOwnMountPoint(candidate) || existsSync(join(layer, 'merged')) || !existsSync(layer);
}

/** Whether dockerd has created a candidate's mount point a moment ago, and not in order to copy files. */
function isJustMounted(candidate: Candidate, { folder, now, copiedAt }: StartSigns): boolean {
  if (!hasOwnMountPoint(candidate)) return false;
  const time = mountTime(folder, candidate);
  return now - time < CERTAIN_MS && time > (copiedAt.get(candidate.file.id) ?? 0);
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

/** Returns the last mounted network namespace of each of these containers. */
function startedNamespaces(
  mounted: Mounted[],
  folder: string,
  mounts: MountTable,
): Map<string, { name: string; at: number }> {
  const found = new Map<string, { name: string; at: number }>();
  for (const [name, owner] of readSandboxesOf(
    folder,
    mounted.map(({ file }) => file.id),
  )) {
    const at = mounts.lastNamed(name);
    if (at !== undefined && at > (found.get(owner)?.at ?? -1)) found.set(owner, { name, at });
  }
  return found;
}

/**
 * Returns the wall time of the last mount in milliseconds. Mounting changes the modification time of the layer's
 * folder. containerd's image store has no such folder, but the kernel changes the mount's `workdir` at the same time.
 */
function mountTime(folder: string, { file, layer }: Candidate, workdir?: string): number {
  const changed = layer === file.id && workdir !== undefined ? workdir : join(folder, file.storage, layer);
  return statSync(changed, { throwIfNoEntry: false })?.mtimeMs ?? 0;
}

/**
 * Returns when each container began to start. A restart begins with the stop, any other start with the mount. A stop
 * that has not been reported yet counts as the latest one: its time is Infinity. File times have a low resolution, so
 * the order of mounts is used too.
 */
function startTimes(mounted: Mounted[], { stoppedAt }: StartSigns): Map<string, number> {
  const times = new Map<string, number>();
  let latest = 0;
  for (const { file, mountedAt } of mounted.toSorted((a, b) => a.at - b.at)) {
    latest = Math.max(latest, mountedAt);
    const time = Math.max(latest, stoppedAt.get(file.id) ?? 0);
    times.set(file.id, time < file.finishedAt ? Infinity : time);
  }
  return times;
}

function compareRanks([a, since]: Rank, [b, other]: Rank): number {
  if (a !== b) return a - b;
  return since === other ? 0 : since - other; // both can be infinite
}
