/** A machine of the lab: its own network and mount namespaces, held by a process until it is disposed. */
import type { ChildProcess } from 'node:child_process';
import { clear, claimFolder, clearLeftovers, killAll } from './leftovers.ts';
import { attempt, background, exitCode, run } from './run.ts';
import type { Result, RunOptions } from './run.ts';

/**
 * Folder of a dockerd from `scripts/fetch dockerd-MAJOR`; empty to use this machine's own. Its files are mounted over /usr in
 * every lab machine.
 */
export const DOCKERD = process.env['WEIR_TEST_DOCKERD'] ?? '';

/**
 * Creates a private /run, folders for weir and Docker and a bpffs, enables forwarding, and holds the namespaces until
 * standard input is closed.
 */
const SETUP = `
  if [ -n "$2" ]; then
    mkdir -p "$1/usr" "$1/usr.work"
    mount -t overlay overlay -o "lowerdir=$2/usr:/usr,upperdir=$1/usr,workdir=$1/usr.work" /usr
  fi
  mount -t tmpfs tmpfs /run
  mount --make-shared /run # as systemd has it
  mkdir -p /run/docker/plugins /run/netns
  for part in /var/lib/weir /etc/weir /var/lib/docker /var/lib/containerd; do
    mkdir -p "$part" "$1$part"
    mount --bind "$1$part" "$part"
  done
  while mountpoint -q /sys/fs/bpf; do umount /sys/fs/bpf; done
  mount -t bpf bpf /sys/fs/bpf
  ip link set lo up
  echo 1 >/proc/sys/net/ipv4/ip_forward
  echo held
  exec cat`;

const NEW_BOOT_ID = `
  cat /proc/sys/kernel/random/uuid >/run/boot_id
  mount --bind /run/boot_id /proc/sys/kernel/random/boot_id`;

/** Resolves to the process that holds new namespaces. */
async function hold(folder: string, dockerd: string): Promise<ChildProcess> {
  const holder = background([
    'unshare',
    '--net',
    '--mount',
    '--propagation',
    'slave',
    'bash',
    '-euc',
    SETUP,
    'hold',
    folder,
    dockerd,
  ]);
  await new Promise<void>((resolve, reject) => {
    let said = '';
    holder.stderr?.on('data', (chunk: Buffer) => (said += chunk.toString()));
    holder.stdout?.once('data', () => resolve());
    holder.once('exit', () => reject(new Error(`start lab machine ${folder}: ${said}`)));
  });
  return holder;
}

let cleared: Promise<void> | undefined;

export class LabNamespace implements AsyncDisposable {
  readonly name: string;
  /** Folder with this machine's files, as seen from outside. */
  readonly folder: string;
  /** See `DOCKERD`. */
  readonly dockerd: string;
  /** The commands of `background` that still run. */
  readonly children = new Set<ChildProcess>();
  #holder: ChildProcess;

  private constructor(name: string, folder: string, holder: ChildProcess, dockerd: string) {
    this.dockerd = dockerd;
    this.name = name;
    this.folder = folder;
    this.#holder = holder;
  }

  static async start(name: string, dockerd = DOCKERD): Promise<LabNamespace> {
    cleared ??= clearLeftovers();
    await cleared;
    const folder = claimFolder(name);
    return new LabNamespace(name, folder, await hold(folder, dockerd), dockerd);
  }

  /** Process ID of the holder, which identifies both namespaces. */
  get pid(): number {
    return this.#holder.pid ?? 0;
  }

  /**
   * Kills all processes at once, and continues with new namespaces and another boot ID. Only the folder stays: /run, BPF
   * objects, devices, routes and firewall rules are gone.
   */
  async reboot(): Promise<void> {
    await killAll(this.folder);
    await exitCode(this.#holder);
    this.#holder = await hold(this.folder, this.dockerd);
    await this.run(['sh', '-ec', NEW_BOOT_ID]);
  }

  /** Returns the command line that runs `command` inside. */
  enter(command: string[]): string[] {
    return ['nsenter', '-t', String(this.pid), '--net', '--mount', '--', ...command];
  }

  /** Runs a command inside and returns its trimmed standard output. Rejects if the exit code is not 0. */
  run(command: string[], options?: RunOptions): Promise<string> {
    return run(this.enter(command), options);
  }

  /** Runs a command inside. Does not reject for its exit code. */
  attempt(command: string[], options?: RunOptions): Promise<Result> {
    return attempt(this.enter(command), options);
  }

  /** Starts a command inside that runs until it is stopped or the machine is disposed. */
  background(command: string[]): ChildProcess {
    const child = background(this.enter(command));
    this.children.add(child.once('exit', () => this.children.delete(child)));
    return child;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await clear(this.folder);
    await exitCode(this.#holder);
  }
}
