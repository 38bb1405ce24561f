/**
 * Attaches BPF programs to the sockets of a cgroup. The attachment, a link, leaves the programs of other software in
 * place, and also applies to all nested cgroups. It ends when its last descriptor is closed, so pin it. weir attaches
 * its programs for sockets (bpf/socket.bpf.c) to the root cgroup, so that they run in the `connect` and `sendmsg` of
 * every process.
 */
import { existsSync, mkdtempSync, openSync, readFileSync, rmdirSync, statfsSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { HostError } from '../../core/index.ts';
import { ERRNO, expect, KernelError } from '../failure.ts';
import { lastErrno, libbpf, libc } from '../ebpf/libbpf.ts';

/** enum bpf_attach_type, by name of the system call. */
export const CGROUP_HOOKS = {
  connect4: 10,
  connect6: 11,
  sendmsg4: 14,
  sendmsg6: 15,
  recvmsg4: 19,
  recvmsg6: 20,
  getpeername4: 29,
  getpeername6: 30,
  release: 34,
} as const;

export type CgroupHook = keyof typeof CGROUP_HOOKS;

/** `ingress` is the hook for each packet that a socket receives. */
const ATTACH_TYPES = { ...CGROUP_HOOKS, ingress: 0 } as const;

const CGROUP2_MAGIC = 0x63677270;
const DETACH = 2; // MNT_DETACH
/** Paths of the root cgroup for a container that shares the host's PID namespace. */
const INIT_PATHS = ['/proc/1/root/sys/fs/cgroup', '/proc/1/root/sys/fs/cgroup/unified'];

function isCgroup2(path: string): boolean {
  try {
    return statfsSync(path).type === CGROUP2_MAGIC;
  } catch {
    return false;
  }
}

/** Whether a path is the root cgroup, the only one without cgroup.events. */
function isRoot(path: string): boolean {
  return isCgroup2(path) && !existsSync(join(path, 'cgroup.events'));
}

/** Returns the mount points of cgroup2 in this mount namespace. */
function mounts(): string[] {
  const lines = readFileSync('/proc/self/mountinfo', 'utf8').split('\n');
  const found = lines.filter((line) => line.includes(' - cgroup2 ')).map((line) => line.split(' ')[4] ?? '');
  return found.map((path) => path.replaceAll('\\040', ' '));
}

/**
 * Opens the root cgroup through a temporary mount.
 * @error CGROUP_NOT_ROOT The agent does not run in the host's cgroup namespace, for example because it runs in a
 * container. It cannot attach the BPF programs that lead the host's own connections to published ports. So `curl
 * 127.0.0.1:8080` on the host fails, while other machines and containers still reach the port. Run the agent in the
 * host's cgroup namespace.
 */
function openByMount(): number {
  const at = mkdtempSync(join(tmpdir(), 'weir-cgroup-'));
  try {
    if (libc().mount('none', at, 'cgroup2', 0, null) < 0)
      throw new KernelError('mount the cgroup2 hierarchy', lastErrno());
    try {
      if (!isRoot(at))
        throw new HostError('CGROUP_NOT_ROOT', 'cannot access the root cgroup', {
          hint: 'run weir in the cgroup namespace of the host',
        });
      return openSync(at, 'r');
    } finally {
      libc().umount2(at, DETACH);
    }
  } finally {
    rmdirSync(at);
  }
}

/**
 * Opens the root cgroup of the unified hierarchy (cgroup2), which contains all processes, also if it is not mounted.
 * Throws HostError if it cannot be reached.
 */
export function openCgroupRoot(): number {
  const path = [...mounts(), ...INIT_PATHS].find(isRoot);
  return path === undefined ? openByMount() : openSync(path, 'r');
}

/** Attaches a program in addition to those of other software, and returns the link's descriptor. */
export function attachCgroup(programFd: number, cgroupFd: number, hook: keyof typeof ATTACH_TYPES): number {
  const fd = libbpf().bpf_link_create(programFd, cgroupFd, ATTACH_TYPES[hook], null);
  if (fd === -ERRNO.EPERM)
    throw new KernelError(
      `attach ${hook} to the root cgroup`,
      fd,
      'another program on the root cgroup does not allow further programs',
    );
  return expect(fd, `attach ${hook} to the root cgroup`);
}
