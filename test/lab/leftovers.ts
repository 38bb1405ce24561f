/**
 * Stops everything that a lab object has started. Processes are found by a mount that only their namespace has,
 * containers by the cgroup of their dockerd. Also cleans up after test runs that were killed.
 */
import {
  chmodSync,
  existsSync,
  mkdtempSync,
  readFileSync,
  readdirSync,
  readlinkSync,
  renameSync,
  rmSync,
  rmdirSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { sleep } from './run.ts';

export const PREFIX = 'weirlab-';
const CGROUPS = '/sys/fs/cgroup';

/** Returns the start time of a process since boot. Together with the process ID it is unique. */
function startTime(pid: number | string): string | undefined {
  const stat = contentOf(`/proc/${pid}/stat`);
  return stat.slice(stat.lastIndexOf(')') + 2).split(' ')[19];
}

/**
 * Creates a folder for a lab object, marked as owned by this process. It gets its name when it has the mark, because
 * tests that start at the same time remove folders without an owner.
 */
export function claimFolder(name: string): string {
  const marked = mkdtempSync(join(tmpdir(), 'weir-new-'));
  writeFileSync(join(marked, 'owner'), `${process.pid} ${startTime(process.pid)}`);
  chmodSync(marked, 0o755);
  const folder = join(tmpdir(), `${PREFIX}${name}-${process.pid}`);
  renameSync(marked, folder);
  return folder;
}

function ownerLives(folder: string): boolean {
  const owner = join(folder, 'owner');
  if (!existsSync(owner)) return false;
  const [pid = '', started] = readFileSync(owner, 'utf8').split(' ');
  return startTime(pid) === started;
}

function contentOf(path: string): string {
  try {
    return readFileSync(path, 'utf8');
  } catch {
    return ''; // the process has ended
  }
}

/** Returns the mount namespace and the root folder of a process, which determine the mounts that it sees. */
function viewOf(pid: string): string {
  try {
    return `${readlinkSync(`/proc/${pid}/ns/mnt`)} ${readlinkSync(`/proc/${pid}/root`)}`;
  } catch {
    return pid; // the process has ended
  }
}

/**
 * Returns all processes that have the lab object's folder mounted (its holder, dockerd, shims, agent, commands) and
 * their children. The first process of a container does not have the mount itself.
 */
function processesIn(folder: string): number[] {
  const marks = ['var/lib/weir /var/lib/weir ', 'data/plugins/'].map((path) => `${basename(folder)}/${path}`);
  const mountsByView = new Map<string, string>(); // the kernel is slow to list mounts
  const isInside = (pid: string): boolean => {
    const view = viewOf(pid);
    const mounts = mountsByView.get(view) || contentOf(`/proc/${pid}/mountinfo`);
    mountsByView.set(view, mounts);
    return marks.some((mark) => mounts.includes(mark));
  };
  const pids = readdirSync('/proc').filter((pid) => /^\d+$/.test(pid) && Number(pid) !== process.pid);
  const inside = new Set(pids.filter(isInside));
  if (inside.size === 0) return [];
  const parentOf = (pid: string): string =>
    /^PPid:\t(\d+)$/m.exec(contentOf(`/proc/${pid}/status`))?.[1] ?? '';
  return [...inside, ...pids.filter((pid) => !inside.has(pid) && inside.has(parentOf(pid)))].map(Number);
}

/**
 * Returns the cgroup folders of the lab object's containers: one per hierarchy with cgroup v1, a single one with v2.
 */
function cgroupFolders(folder: string): string[] {
  const roots = [CGROUPS, ...readdirSync(CGROUPS).map((name) => join(CGROUPS, name))];
  return roots.map((root) => join(root, basename(folder))).filter((path) => existsSync(path));
}

/** Returns this cgroup and all cgroups below it that still exist. */
function groupsBelow(path: string): string[] {
  try {
    const below = readdirSync(path, { withFileTypes: true }).filter((entry) => entry.isDirectory());
    return [...below.flatMap((entry) => groupsBelow(join(path, entry.name))), path];
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return [];
    throw error;
  }
}

function containersOf(folder: string): number[] {
  const groups = cgroupFolders(folder).flatMap(groupsBelow);
  const pids = groups.flatMap((path) => contentOf(join(path, 'cgroup.procs')).split('\n').filter(Boolean));
  return [...new Set(pids.map(Number))];
}

function endProcess(pid: number): void {
  try {
    process.kill(pid, 'SIGKILL');
  } catch {
    // it has ended
  }
}

function removeGroup(path: string): void {
  try {
    rmdirSync(path);
  } catch {
    // it still contains a process that is exiting; an empty group does no harm
  }
}

/** Kills all processes and containers of a lab object. Idempotent. */
export async function killAll(folder: string): Promise<void> {
  for (let round = 0; round < 100; round++) {
    const pids = [...processesIn(folder), ...containersOf(folder)];
    if (pids.length === 0) break;
    for (const pid of pids) endProcess(pid);
    await sleep(20);
  }
  for (const path of cgroupFolders(folder).flatMap(groupsBelow)) removeGroup(path);
}

/** Stops all processes and containers of a lab object and removes its folder. Idempotent. */
export async function clear(folder: string): Promise<void> {
  await killAll(folder);
  rmSync(folder, { recursive: true, force: true, maxRetries: 5, retryDelay: 100 });
}

/** Cleans up the lab objects of test runs that no longer exist. */
export async function clearLeftovers(): Promise<void> {
  const folders = readdirSync(tmpdir()).filter((name) => name.startsWith(PREFIX));
  for (const name of folders) {
    const folder = join(tmpdir(), name);
    if (!ownerLives(folder)) await clear(folder);
  }
}
