/** Debian 13's Podman on a lab machine, in a mount namespace of its own that shares /run with the machine. */
import { once } from 'node:events';
import { join } from 'node:path';
import { peer } from '../support/peers.ts';
import { RELAY } from './cni.ts';
import { IMAGE } from './containers.ts';
import { CHECKOUT, type LabHost } from './host.ts';
import { attempt, type Result, run, type RunOptions } from './run.ts';

/**
 * crun refuses hybrid cgroups. The store is not in the default place, so the agent has to find it. /dev is a copy, because
 * crun gives a container's standard input, which is /dev/null, to the root of its user namespace.
 */
const SETUP = `
  mkdir -p "$1"/{etc,etc.work,usr/libexec/netavark,usr.work,storage,dev}
  mount -t tmpfs -o mode=755 tmpfs "$1/dev"
  cp -ax /dev/. "$1/dev"
  mount --bind /dev/pts "$1/dev/pts"
  mount --rbind "$1/dev" /dev
  cp "$4" "$1/usr/libexec/netavark/weir"
  install -D "$5" "$1/usr/share/containers/oci/hooks.d/weir.json"
  cp /etc/resolv.conf "$1/etc/"
  mount -t overlay overlay -o "lowerdir=/etc:$2/etc,upperdir=$1/etc,workdir=$1/etc.work" /etc
  mount -t overlay overlay -o "lowerdir=$3/usr:$2/usr:/usr,upperdir=$1/usr,workdir=$1/usr.work" /usr
  for folder in /var/lib /var/cache /var/tmp /dev/shm; do mount -t tmpfs tmpfs $folder; done
  if mountpoint -q /sys/fs/cgroup/unified; then umount /sys/fs/cgroup/unified; fi
  mkdir -p /run/lock
  printf '[storage]\\ndriver="overlay"\\nrunroot="/run/containers/storage"\\ngraphroot="%s"\\n' "$1/storage" >/etc/containers/storage.conf
  printf '%s\\n' '[containers]' 'cgroups="disabled"' 'default_ulimits=[]' 'log_driver="k8s-file"' \\
    '[engine]' 'cgroup_manager="cgroupfs"' 'events_logger="file"' >/etc/containers/containers.conf
  echo held
  exec cat`;

const HOOK = join(CHECKOUT, 'packaging/podman-hook.json');

export class LabPodman {
  readonly #pid: number;

  private constructor(pid: number) {
    this.#pid = pid;
  }

  /** Gives Podman the image that `importLabImage` has given to Docker. It ends with the host. */
  static async start(host: LabHost): Promise<LabPodman> {
    const packages = [peer('podman'), peer('catatonit')];
    const folder = join(host.machine.folder, 'podman');
    const unshare = ['unshare', '--mount', '--propagation', 'unchanged', 'bash', '-euc', SETUP, 'hold'];
    const holder = host.machine.background([...unshare, folder, ...packages, RELAY, HOOK]);
    holder.stderr?.pipe(process.stderr);
    await new Promise((resolve, reject) => {
      holder.stdout?.once('data', resolve);
      once(holder, 'exit').then(() => reject(new Error('cannot mount the files of Podman')), reject);
    });
    const podman = new LabPodman(holder.pid ?? 0);
    await host.docker('save', '-o', join(folder, 'image.tar'), IMAGE);
    await podman.run('load', '-i', join(folder, 'image.tar'));
    return podman;
  }

  /** Returns the command line that runs any program where Podman is. */
  enter(...command: string[]): string[] {
    return ['nsenter', '-t', String(this.#pid), '--net', '--mount', '--', ...command];
  }

  /** Rejects if the exit code is not 0. */
  run(...command: string[]): Promise<string> {
    return run(this.enter('podman', ...command));
  }

  attempt(command: string[], options?: RunOptions): Promise<Result> {
    return attempt(this.enter('podman', ...command), options);
  }
}
