/**
 * Finds the data folder of another process, such as /var/lib/docker of dockerd, by a file that the process has open.
 * weir reads the files of dockerd and containerd without using their APIs, and their folders can be anywhere. The path
 * leads through /proc/PID/root, so it works across mount namespaces.
 */
import { readdirSync, readFileSync, readlinkSync } from 'node:fs';

export interface ProcessFolder {
  pid: number;
  /** Path for this process, such as "/proc/812/root/var/lib/docker". */
  path: string;
}

/** Namespaces that must match, because a container may run the same program. */
const NAMESPACES = ['net', 'pid'];

/**
 * Returns the folder of a file ("/volumes/metadata.db") that the process called `program` has open. Returns undefined
 * if there is no such process, or if its files are not accessible.
 */
export function processFolder(program: string, file: string): ProcessFolder | undefined {
  for (const pid of readdirSync('/proc').filter((name) => /^\d+$/.test(name))) {
    const found = findOpenFolder(pid, program, file);
    if (found !== undefined) return { pid: Number(pid), path: `/proc/${pid}/root${found}` };
  }
  return undefined;
}

function findOpenFolder(pid: string, program: string, file: string): string | undefined {
  try {
    if (readFileSync(`/proc/${pid}/comm`, 'utf8').trim() !== program) return undefined;
    const isHere = (name: string): boolean =>
      readlinkSync(`/proc/${pid}/ns/${name}`) === readlinkSync(`/proc/self/ns/${name}`);
    if (!NAMESPACES.every(isHere)) return undefined;
    const open = readdirSync(`/proc/${pid}/fd`).map((fd) => readlinkSync(`/proc/${pid}/fd/${fd}`));
    return open.find((path) => path.endsWith(file))?.slice(0, -file.length);
  } catch {
    return undefined; // the process has ended or closed the file
  }
}
