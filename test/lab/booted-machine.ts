/** A machine with systemd as its first process, in its own namespaces, for tests that need a booted system. */
import { existsSync, readFileSync, symlinkSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import type { ChildProcess } from 'node:child_process';
import { join } from 'node:path';
import { missing } from '../support/peers.ts';
import { claimFolder, clear, clearLeftovers } from './leftovers.ts';
import { attempt, background, exitCode, run, until } from './run.ts';
import type { Result, RunOptions } from './run.ts';

const SYSTEMD = '/lib/systemd/systemd';

/**
 * Arguments: the machine's folder, its root folder, the service to enable, and whether to mount the root cgroup. The last
 * two can be empty. All changes are written to the machine's folder.
 */
const BOOT = `
  cgroups=$(findmnt -t cgroup2 -n -o TARGET | head -n 1)
  group=$cgroups/$(basename "$1")
  mkdir -p "$group"
  echo $$ >"$group/cgroup.procs"
  exec unshare --mount --net --pid --cgroup --uts --ipc --fork --kill-child --propagation private bash -euc '
    root=$1/root
    mkdir -p "$root" "$1/changes" "$1/work"
    mount -t overlay overlay -o "lowerdir=$2,upperdir=$1/changes,workdir=$1/work" "$root"
    mount -t proc proc "$root/proc"
    mount -t sysfs sysfs "$root/sys"
    mount -t cgroup2 cgroup2 "$root/sys/fs/cgroup"
    mount -t bpf bpf "$root/sys/fs/bpf"
    mount -t tmpfs tmpfs "$root/tmp"
    mount -t tmpfs -o mode=755 tmpfs "$root/run"
    if [ -n "$4" ]; then mkdir "$root/run/root-cgroup"; mount --bind "$4" "$root/run/root-cgroup"; fi
    mount -t tmpfs -o mode=755 tmpfs "$root/dev"
    mkdir -p "$root/dev/pts" "$root/dev/shm" "$root/dev/net"
    mount -t devpts -o newinstance,ptmxmode=666 devpts "$root/dev/pts"
    ln -s pts/ptmx "$root/dev/ptmx"
    for device in null zero full random urandom tty net/tun loop-control loop{0..7}; do
      [ -e "/dev/$device" ] || continue
      touch "$root/dev/$device"
      mount --bind "/dev/$device" "$root/dev/$device"
    done
    for store in docker containerd; do # their overlays cannot lie on this one
      mkdir -p "$1/$store" "$root/var/lib/$store"
      mount --bind "$1/$store" "$root/var/lib/$store"
    done
    if [ ! -e "$1/prepared" ]; then # of the services that the root folder has enabled, none is started
      rm -rf "$root"/etc/systemd/system/*.wants "$root"/etc/rc?.d/* "$root/etc/weir" "$root/var/lib/weir" "$root/usr/sbin/policy-rc.d"
      rm -f "$root/var/lib/man-db/auto-update" # each apt command would index all manual pages, for seconds
      if [ "$2" = / ]; then rm -f "$root"/var/lib/apt/lists/*_Packages*; fi # it needs no package, and apt would read them all
      mkdir -p "$root/etc/systemd/system/multi-user.target.wants"
      if [ -n "$3" ]; then ln -s "/lib/systemd/system/$3" "$root/etc/systemd/system/multi-user.target.wants"; fi
      touch "$1/prepared"
    fi
    ip link set lo up
    cd "$root"
    pivot_root . mnt
    umount -l /mnt
    exec env -i container=weir PATH=/usr/sbin:/usr/bin:/sbin:/bin ${SYSTEMD} --unit=multi-user.target
  ' boot "$1" "$2" "$3" "\${4:+$cgroups}"`;

/** Options of a test that needs systemd. */
export const NEEDS_SYSTEMD = existsSync(SYSTEMD) ? {} : { skip: missing('systemd') };

interface BootOptions {
  /** Whether Docker starts at boot. Default: true. */
  hasDocker?: boolean;
  /** Whether the agent can attach programs to the root cgroup, as on the other lab hosts. Rules on bridges need that. */
  hasRootCgroup?: boolean;
}

export class BootedMachine implements AsyncDisposable {
  readonly folder: string;
  readonly #root: string;
  readonly #options: BootOptions;
  #boot: ChildProcess | undefined;
  #init = 0;

  private constructor(folder: string, root: string, options: BootOptions) {
    this.folder = folder;
    this.#root = root;
    this.#options = options;
  }

  /** Boots a copy-on-write copy of the root folder `root` and waits until all enabled services have started. */
  static async start(name: string, root: string, options: BootOptions = {}): Promise<BootedMachine> {
    await clearLeftovers();
    const machine = new BootedMachine(claimFolder(name), root, options);
    try {
      await machine.boot();
    } catch (error) {
      await machine[Symbol.asyncDispose]();
      throw error;
    }
    return machine;
  }

  /** Boots the machine again after `powerOff`, with its files. */
  async boot(): Promise<void> {
    const { hasDocker = true, hasRootCgroup = false } = this.#options;
    const choices = [hasDocker ? 'docker.service' : '', hasRootCgroup ? 'yes' : ''];
    const child = background(['bash', '-euc', BOOT, 'boot', this.folder, this.#root, ...choices]);
    this.#boot = child;
    let output = '';
    for (const stream of [child.stdout, child.stderr])
      stream?.on('data', (chunk: Buffer) => (output += chunk.toString()));
    await until(
      'systemd has started all services',
      async () => {
        if (child.exitCode !== null) throw new Error(`cannot boot the machine: ${output}`);
        const [init] = readFileSync(`/proc/${child.pid}/task/${child.pid}/children`, 'utf8').split(' ');
        this.#init = Number(init);
        // Until it is systemd, the child is a command of BOOT, which sees the systemd of this machine.
        const name = await readFile(`/proc/${this.#init}/comm`, 'utf8').catch(() => '');
        if (name !== 'systemd\n' || !existsSync(`/proc/${this.#init}/root/run/systemd/private`)) return false;
        return /^(running|degraded)/.test((await this.attempt(['systemctl', 'is-system-running'])).stdout);
      },
      90_000,
    );
  }

  async powerOff(): Promise<void> {
    const child = this.#boot;
    if (child === undefined) return;
    const ended = exitCode(child);
    await this.attempt(['systemctl', 'poweroff']);
    await ended;
  }

  /** Process ID of systemd, as seen from outside. */
  get init(): number {
    return this.#init;
  }

  /** Returns the command line that runs `command` inside. */
  enter(command: string[]): string[] {
    const environment = ['env', '-i', 'PATH=/usr/sbin:/usr/bin:/sbin:/bin', 'DEBIAN_FRONTEND=noninteractive'];
    return ['nsenter', '-t', String(this.#init), '--all', '--', ...environment, ...command];
  }

  /** Runs a command inside and returns its trimmed standard output. Rejects if the exit code is not 0. */
  run(command: string[], options?: RunOptions): Promise<string> {
    return run(this.enter(command), options);
  }

  attempt(command: string[], options?: RunOptions): Promise<Result> {
    return attempt(this.enter(command), options);
  }

  /** Makes dockerd's socket available as `docker.sock` in the machine's folder, where `importImage` expects it. */
  linkDockerSocket(): void {
    const link = join(this.folder, 'docker.sock');
    if (!existsSync(link)) symlinkSync(`/proc/${this.#init}/root/run/docker.sock`, link);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await clear(this.folder);
  }
}
