/**
 * Finds the processes that have sockets open, through procfs. The host firewall uses this to name the program behind
 * each open port, and to find the connections of remote sessions, which it must not cut. A process that ends during the
 * search is skipped.
 */
import { readdirSync, readFileSync, readlinkSync } from 'node:fs';
import os from 'node:os';
import { setImmediate as yieldToLoop } from 'node:timers/promises';
import { hostProc } from './host-view.ts';

export interface SocketOwner {
  pid: number;
  /** The name of the process, of at most 15 characters. */
  name: string;
  /** The ID of the container that the process runs in. */
  containerId?: string;
}

/** Servers open their listening sockets early, so these descriptors of all processes are read first. */
const FIRST_DESCRIPTORS = 64;
const DESCRIPTORS_PER_TURN = 1000;

/** Returns the inodes of the sockets that processes with one of these names have open. */
export function socketsOfPrograms(names: readonly string[]): Set<number> {
  const pids = processes().filter((pid) => names.includes(readName(pid)));
  return new Set(pids.flatMap((pid) => listDescriptors(pid).flatMap((fd) => socketAt(pid, fd) ?? [])));
}

/** A process, with what it holds open that can carry a remote session (sessions.ts). */
export interface Holder {
  pid: number;
  name: string;
  /** The inodes of its sockets. */
  sockets: ReadonlySet<number>;
  /** Whether it has the master of a pseudo-terminal. */
  hasTerminal: boolean;
  /** The names of its TUN and TAP devices. */
  devices: readonly string[];
}

/** Returns what the other processes of this network namespace have open among their first descriptors. */
export function listHolders(): Holder[] {
  return processes()
    .filter(namespaceTest())
    .filter((pid) => pid !== process.pid)
    .map((pid) => {
      const open = listDescriptors(pid)
        .slice(0, DESCRIPTORS_PER_TURN)
        .map((fd) => ({ fd, target: tryRead(() => readlinkSync(procPath(pid, `fd/${fd}`))) ?? '' }));
      const info = (fd: number): string =>
        tryRead(() => readFileSync(procPath(pid, `fdinfo/${fd}`), 'utf8')) ?? '';
      return {
        pid,
        name: readName(pid),
        sockets: new Set(open.flatMap(({ target }) => socketInode(target) ?? [])),
        hasTerminal: open.some(({ target }) => target.endsWith('/ptmx')),
        devices: open.flatMap(
          ({ fd, target }) => (target === '/dev/net/tun' && /^iff:\s*(\S+)/m.exec(info(fd))?.[1]) || [],
        ),
      };
    });
}

/** Returns the processes of this network namespace that have this name. */
export function processesNamed(name: string): number[] {
  return processes()
    .filter((pid) => readName(pid) === name)
    .filter(namespaceTest());
}

/** Returns the arguments and the age of each process of this network namespace that has this name. */
export function runsOfProgram(name: string): { args: string[]; seconds: number }[] {
  return processesNamed(name).map((pid) => {
    const read = (file: string): string => tryRead(() => readFileSync(procPath(pid, file), 'utf8')) ?? '';
    // The start time is the 20th field after the name, in hundredths of a second since the boot.
    const start = Number(read('stat').split(') ').at(-1)!.split(' ')[19]) / 100;
    return { args: read('cmdline').split('\0'), seconds: os.uptime() - start };
  });
}

/**
 * Returns a process of this network namespace for each socket, by inode. Sockets of the kernel have none. If several
 * processes have a socket, the lowest pid wins, except that pid 1 comes last, because with socket activation it also
 * holds the server's socket.
 */
export async function socketOwners(inodes: Iterable<number>): Promise<Map<number, SocketOwner>> {
  const missing = new Set(inodes);
  const owners = new Map<number, SocketOwner>();
  const pids = processes()
    .filter(namespaceTest())
    .toSorted((a, b) => Number(a === 1) - Number(b === 1) || a - b);
  let read = 0;
  for (const range of [[0, FIRST_DESCRIPTORS], [FIRST_DESCRIPTORS]])
    for (const pid of pids)
      for (const fd of listDescriptors(pid).slice(...range)) {
        if (missing.size === 0) return owners;
        const inode = socketAt(pid, fd);
        if (inode !== undefined && missing.delete(inode)) owners.set(inode, readOwner(pid));
        if (++read % DESCRIPTORS_PER_TURN === 0) await yieldToLoop();
      }
  return owners;
}

/** Returns a test for whether a process is in this network namespace. */
function namespaceTest(): (pid: number) => boolean {
  const namespace = readlinkSync('/proc/thread-self/ns/net');
  return (pid) => tryRead(() => readlinkSync(procPath(pid, 'ns/net'))) === namespace;
}

function readOwner(pid: number): SocketOwner {
  const cgroups = tryRead(() => readFileSync(procPath(pid, 'cgroup'), 'utf8')) ?? '';
  const containerId = cgroups.match(/\b[0-9a-f]{64}\b/g)?.at(-1);
  return { pid, name: readName(pid), ...(containerId !== undefined && { containerId }) };
}

function processes(): number[] {
  return readdirSync(hostProc()).map(Number).filter(Number.isInteger);
}

function readName(pid: number): string {
  return tryRead(() => readFileSync(procPath(pid, 'comm'), 'utf8').trim()) ?? '';
}

function listDescriptors(pid: number): number[] {
  const names = tryRead(() => readdirSync(procPath(pid, 'fd'))) ?? [];
  return names.map(Number).toSorted((a, b) => a - b);
}

function socketAt(pid: number, fd: number): number | undefined {
  return socketInode(tryRead(() => readlinkSync(procPath(pid, `fd/${fd}`))));
}

function socketInode(target: string | undefined): number | undefined {
  return target?.startsWith('socket:[') === true ? Number(target.slice('socket:['.length, -1)) : undefined;
}

let proc: string | undefined;

/** Returns the path of any file in the procfs folder of a process. */
function procPath(pid: number, file: string): string {
  proc ??= hostProc();
  return `${proc}/${pid}/${file}`;
}

function tryRead<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch {
    return undefined; // the process has ended or closed the file
  }
}
