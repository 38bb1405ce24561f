/** A lab machine without Docker that runs the programs of the peer `real-apps`, in a copy of its files. */
import { peer } from '../../support/peers.ts';
import type { LabNamespace } from '../namespace.ts';

export const PATH = '/usr/sbin:/usr/bin';
/** Ends a script that waits for something which is denied. */
export const LIMITED_BASH = ['timeout', '-k', '1', '30', 'bash', '-ec'];
/** The folder that machines and containers share has the lab's authority at this place. */
export const AUTHORITY = 'ca.crt';

const ROOT = '/run/root';
const MOUNT = `
  mkdir -p ${ROOT} "$2/upper" "$2/work"
  mount -t overlay overlay -o "lowerdir=$1,upperdir=$2/upper,workdir=$2/work" ${ROOT}
  cd ${ROOT}
  mkdir -p lab dev/net
  mknod dev/net/tun c 10 200
  mount --bind "$3" lab
  mount -t proc proc proc
  rm -f etc/resolv.conf
  ln -sf /lab/${AUTHORITY} etc/ssl/certs/ca-certificates.crt`;
/** The lab cannot find a process by its mounts after chroot, so each ends with the `unshare` that has started it. */
const ENTER =
  `env -i HOME=/root PATH=${PATH} unshare --pid --kill-child --mount-proc=${ROOT}/proc chroot ${ROOT}`.split(
    ' ',
  );

export class Machine {
  readonly namespace: LabNamespace;
  /** What the servers have printed, by their name. */
  readonly logs = new Map<string, string>();

  private constructor(namespace: LabNamespace) {
    this.namespace = namespace;
  }

  /** `shared` becomes its /lab. */
  static async start(namespace: LabNamespace, shared: string): Promise<Machine> {
    await namespace.run(['sh', '-ec', MOUNT, 'mount', peer('real-apps'), namespace.folder, shared]);
    return new Machine(namespace);
  }

  /** Runs a script and returns its output. Rejects if a command fails. */
  sh(script: string): Promise<string> {
    return this.namespace.run([...ENTER, ...LIMITED_BASH, script]);
  }

  /** Runs a script, and keeps the processes that it starts until the machine is disposed. */
  serve(name: string, script: string): void {
    const child = this.namespace.background([...ENTER, 'bash', '-ec', `${script}\nsleep infinity`]);
    const keep = (chunk: Buffer): unknown =>
      this.logs.set(name, `${this.logs.get(name) ?? ''}${chunk.toString()}`);
    for (const stream of [child.stdout, child.stderr]) stream?.on('data', keep);
  }
}
