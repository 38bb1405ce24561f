/** This machine's containerd on a lab machine, in a mount namespace of its own that shares /run with the machine. */
import { existsSync, mkdirSync, mkdtempSync } from 'node:fs';
import { basename, join } from 'node:path';
import { WEIR } from './host.ts';
import { archiveOf, fillRoot } from './image.ts';
import type { LabNamespace } from './namespace.ts';
import { attempt, type Result, run, until } from './run.ts';

const DEFAULT_SOCKET = '/run/containerd/containerd.sock';
/** CNI has files in three folders of the machine. */
const START = `
  mkdir -p "$1"/{etc,opt,var/lib}{,.work}
  cp /etc/resolv.conf "$1/etc/"
  for part in etc opt var/lib; do
    mount -t overlay overlay -o "lowerdir=/$part,upperdir=$1/$part,workdir=$1/$part.work" "/$part"
  done
  for part in etc/cni opt/cni; do
    mkdir -p "/$part" "$1/installed/$part"
    mount --bind "$1/installed/$part" "/$part"
  done
  mount --bind "$1/../var/lib/weir" /var/lib/weir
  printf '%s\\n' 'version = 2' 'disabled_plugins = ["io.containerd.grpc.v1.cri"]' >"$1/config.toml"
  exec containerd --config "$1/config.toml" --root "$1/root" --state "$(dirname "$2")" --address "$2" 2>>"$1/log"`;

export interface CtrOptions {
  namespace?: string;
  /** Default: a folder with the files of the lab's image, without an image. */
  image?: string;
  labels?: string[];
  /** Further flags of `ctr run`. */
  flags?: string[];
  command: string[];
}

export class LabContainerd {
  readonly #machine: LabNamespace;
  readonly #socket: string;
  readonly #folder: string;
  #pid = 0;

  /** A dockerd that starts later would use a containerd at the default socket. */
  constructor(machine: LabNamespace, socket = DEFAULT_SOCKET) {
    this.#machine = machine;
    this.#socket = socket;
    this.#folder = join(machine.folder, 'containerd');
  }

  get #files(): string {
    return join(this.#folder, 'files');
  }

  get isListening(): boolean {
    return existsSync(`/proc/${this.#machine.pid}/root${this.#socket}`);
  }

  /** `network` becomes that of `ctr run --cni`. Call it again after a reboot. It ends with the machine. */
  async start(network: string): Promise<void> {
    if (!existsSync(this.#files)) {
      mkdirSync(this.#files, { recursive: true });
      await fillRoot(this.#files, []);
    }
    const unshare = ['unshare', '--mount', '--propagation', 'unchanged', 'bash', '-euc', START, 'start'];
    this.#pid = this.#machine.background([...unshare, this.#folder, this.#socket]).pid ?? 0;
    await until('containerd listens', async () => this.isListening);
    await this.install(network);
  }

  /** The agent writes the files where only containerd sees them. */
  async install(network: string): Promise<void> {
    const folders = ['--bin-dir', 'opt/cni/bin', '--conf-dir', 'etc/cni/net.d', '--netavark-dir', 'netavark'];
    const flags = folders.map((word) =>
      word.startsWith('--') ? word : join(this.#folder, 'installed', word),
    );
    await this.#machine.run([WEIR, 'cni', 'install', ...flags, network]);
    if (this.#socket === DEFAULT_SOCKET) return;
    const key = `s|"type": "weir",$|& "containerdSocket": "${this.#socket}",|`;
    await run(this.enter('sh', '-c', 'sed -i "$0" /etc/cni/net.d/*weir*', key));
  }

  /** Returns the command line that runs any program where containerd is. */
  enter(...command: string[]): string[] {
    return ['nsenter', '-t', String(this.#pid), '--net', '--mount', '--', ...command];
  }

  /** Rejects if the exit code is not 0. */
  ctr(...command: string[]): Promise<string> {
    return run(this.enter('ctr', '--address', this.#socket, ...command));
  }

  /** Imports the files of the lab's image with these labels. */
  async importImage(name: string, labels: Record<string, string>, namespace = 'default'): Promise<void> {
    const folder = join(mkdtempSync(join(this.#folder, 'image-')), 'image');
    const archive = await archiveOf(this.#files, folder, name, { Labels: labels });
    await this.ctr('--namespace', namespace, 'images', 'import', archive);
  }

  /** Runs `ctr run --cni`. Does not reject for its exit code. */
  run(name: string, options: CtrOptions): Promise<Result> {
    const { namespace = 'default', image, labels = [], flags = [], command } = options;
    const cgroup = `/${basename(this.#machine.folder)}/${namespace}-${name}`;
    const resolvConf = 'type=bind,src=/etc/resolv.conf,dst=/etc/resolv.conf,options=rbind:ro';
    const words = [
      ['ctr', '--address', this.#socket, '--namespace', namespace, 'run', '--cni'],
      ['--cgroup', cgroup, '--env', 'PATH=/bin', '--mount', resolvConf, ...flags],
      labels.flatMap((label) => ['--label', label]),
      image === undefined ? ['--rootfs', this.#files] : [image],
      [name, ...command],
    ];
    return attempt(this.enter(...words.flat()));
  }

  /** Returns the process ID of a running container of the default namespace. */
  async pidOf(name: string): Promise<number | undefined> {
    const pid = new RegExp(`^${name} +(\\d+) +RUNNING`, 'm').exec(await this.ctr('tasks', 'list'))?.[1];
    return pid === undefined ? undefined : Number(pid);
  }
}
