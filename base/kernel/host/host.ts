/**
 * Checks at the agent's start, before anything is changed, that the host can run weir: root, Linux 5.10, BPF with the
 * required features, and a BPF file system. Each error has a hint on what to do.
 */
import { existsSync, statfsSync } from 'node:fs';
import { release } from 'node:os';
import { dirname } from 'node:path';
import { HostError } from '../../core/index.ts';
import { lastErrno, libbpf, libc } from '../ebpf/libbpf.ts';
import { BpfMap, MAP_TYPE } from '../ebpf/map.ts';
import { makeFolders } from '../ebpf/pin.ts';
import { probeHost } from '../ebpf/probe.ts';
import { errnoName, KernelError } from '../failure.ts';
import { isContained } from './host-view.ts';

const MIN_KERNEL = '5.10';
/** Default mount point of the bpffs. sysfs provides this folder and allows no others beside it. */
const DEFAULT_BPFFS = '/sys/fs/bpf';
const BPF_FS_MAGIC = 0xcafe4a11;

/** Properties of the host that the check uses; tests replace them. */
export interface HostFacts {
  userId: number;
  kernel: string;
  /** Whether the agent runs in a container, whose mounts are not visible to the host and end with it. */
  isContained: boolean;
}

function running(): HostFacts {
  return { userId: process.geteuid?.() ?? -1, kernel: release(), isContained: isContained() };
}

/**
 * @error NOT_ROOT The agent was started by a user other than root. Start it with `sudo`, or as a system service.
 */
function requireRoot({ userId }: HostFacts): void {
  if (userId === 0) return;
  throw new HostError('NOT_ROOT', `weir agent runs as user ${userId} and needs root`, {
    hint: 'start it with sudo or as a system service',
  });
}

/**
 * @error KERNEL_TOO_OLD The agent needs Linux 5.10 or later.
 */
function requireKernel({ kernel }: HostFacts): void {
  if (isKernelAtLeast(MIN_KERNEL, kernel)) return;
  throw new HostError('KERNEL_TOO_OLD', `kernel ${kernel} is older than ${MIN_KERNEL}`, {
    hint: 'install a newer kernel, for example from Debian 11 or later',
  });
}

/**
 * @error NO_BPF The agent cannot use BPF: it lacks the permission, or the kernel was built without
 * `CONFIG_BPF_SYSCALL`. An agent in a container needs `--privileged`.
 */
function requireBpf(): void {
  libbpf();
  try {
    BpfMap.create({
      type: MAP_TYPE.array,
      name: 'weir_probe',
      keySize: 4,
      valueSize: 4,
      maxEntries: 1,
    }).close();
  } catch (cause) {
    if (!(cause instanceof KernelError)) throw cause;
    const hint =
      cause.errno === 'EPERM'
        ? 'run weir on the host itself or in a privileged container'
        : 'the kernel must be built with CONFIG_BPF_SYSCALL';
    throw new HostError('NO_BPF', 'BPF is not available on this host', { cause, hint });
  }
}

/**
 * Throws if the kernel lacks a BPF feature. It ignores inconclusive tests: if such a feature is missing, loading the
 * programs fails.
 * @error BPF_FEATURE_MISSING The kernel lacks a BPF feature that weir needs. The message names the feature. Use your
 * distribution's own kernel.
 */
function requireFeatures(): void {
  const lacking = probeHost().filter((probe) => probe.required && probe.conclusive && !probe.present);
  if (lacking.length === 0) return;
  const names = lacking.map(({ name, since }) => `${name} (Linux ${since})`).join(', ');
  const hint = "use the distribution's own kernel";
  throw new HostError('BPF_FEATURE_MISSING', `this kernel lacks ${names}`, { hint });
}

function isBpffs(path: string): boolean {
  let at = path;
  while (!existsSync(at) && at !== dirname(at)) at = dirname(at);
  return statfsSync(at).type === BPF_FS_MAGIC;
}

/**
 * Mounts a bpffs if `path` is not in one. Not in a container, where the new mount and the pins in it would be deleted
 * with the container: there the host must have a bpffs.
 * @error BPFFS_MISSING No BPF file system is mounted, and the agent cannot mount one. Run `mount -t bpf bpf
 * /sys/fs/bpf` on the host. As a [managed plugin](plugin.md), the agent never mounts it, because the mount would end
 * with the plugin's container.
 */
export function requireBpffs(path: string, contained = isContained()): void {
  if (isBpffs(path)) return;
  const at = path.startsWith(`${DEFAULT_BPFFS}/`) ? DEFAULT_BPFFS : path;
  const hint = `mount -t bpf bpf ${at}`;
  if (contained) throw new HostError('BPFFS_MISSING', `the host has no bpffs at ${at}`, { hint });
  try {
    makeFolders(at);
  } catch (cause) {
    throw new HostError('BPFFS_MISSING', `no bpffs at ${at}, and the folder cannot be created`, {
      cause,
      hint,
    });
  }
  if (libc().mount('bpf', at, 'bpf', 0, null) === 0) return;
  const why = errnoName(lastErrno());
  throw new HostError('BPFFS_MISSING', `no bpffs at ${at}, and mounting one fails with ${why}`, { hint });
}

/** Throws HostError for the first missing requirement. Mounts the bpffs if necessary. */
export function requireHost({ bpffs }: { bpffs: string }, facts: HostFacts = running()): void {
  requireRoot(facts);
  requireKernel(facts);
  requireBpf();
  requireFeatures();
  requireBpffs(bpffs, facts.isContained);
}

export interface KernelVersion {
  major: number;
  minor: number;
}

/** Parses versions like "6.1.0-18-amd64" and "5.10". Returns 0.0 for anything else. */
export function parseKernelVersion(text: string): KernelVersion {
  const [, major = '0', minor = '0'] = /^(\d+)\.(\d+)/.exec(text) ?? [];
  return { major: Number(major), minor: Number(minor) };
}

/**
 * Whether a kernel has at least version `since`. Older kernels may have the feature too, because distributions
 * backport them.
 */
export function isKernelAtLeast(since: string, running: string = release()): boolean {
  const have = parseKernelVersion(running);
  const want = parseKernelVersion(since);
  return have.major > want.major || (have.major === want.major && have.minor >= want.minor);
}
