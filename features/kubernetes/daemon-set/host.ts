/**
 * The node, as the DaemonSet's pod sees it. weir runs there as if it were installed: from /opt/weir, in the node's mount
 * namespace and outside the pod's cgroup. So the proxies and the holder of the firewall outlast the pod.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import {
  cpSync,
  existsSync,
  lstatSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs';

import { CommandError } from '../../../base/command/index.ts';

const ROOT = '/proc/1/root';
const TREE = '/opt/weir';
/** The node's /opt, which the chart mounts. It may be a symbolic link there. */
const OPT = '/host/opt';
/** Distinguishes the pod's copy from the tree of the archive or the RPM. */
const MARK = 'daemon-set';
const UNIT = '/etc/systemd/system/multi-user.target.wants/weir.service';
const PATH = '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin';
/** Those of kubeadm, k3s, RKE2 and most others. */
const KUBELET_CONFIGS = [
  '/etc/kubernetes/kubelet.conf',
  '/var/lib/rancher/k3s/agent/kubelet.kubeconfig',
  '/var/lib/rancher/rke2/agent/kubelet.kubeconfig',
  '/var/lib/kubelet/kubeconfig',
];

/** Returns nothing for a file that is missing. */
function read(path: string): string {
  try {
    return readFileSync(path, 'utf8');
  } catch {
    return '';
  }
}

/** Whether a package or the archive has installed weir on the node. Its agent then does the work. */
export function hasOwnInstallation(): boolean {
  const hasUnit = lstatSync(ROOT + UNIT, { throwIfNoEntry: false }) !== undefined;
  return hasUnit || (existsSync(`${OPT}/weir/bin`) && !existsSync(`${OPT}/weir/${MARK}`));
}

/** Replaces the node's tree by that of the image. Programs that run keep their files. */
export function copyTree(): void {
  const [target, next, former] = [`${OPT}/weir`, `${OPT}/.weir-next`, `${OPT}/.weir-former`];
  for (const path of [next, former]) rmSync(path, { recursive: true, force: true });
  cpSync(TREE, next, { recursive: true, verbatimSymlinks: true });
  writeFileSync(`${next}/${MARK}`, '');
  if (existsSync(target)) renameSync(target, former);
  renameSync(next, target);
  rmSync(former, { recursive: true, force: true });
}

/** Gives containerd the plugin loopback if it has none, as with k3s. It stays, because any other network needs it too. */
export function supplyLoopback(binDir = '/opt/cni/bin'): void {
  const path = `${binDir.startsWith('/opt/') ? OPT + binDir.slice('/opt'.length) : ROOT + binDir}/loopback`;
  if (lstatSync(path, { throwIfNoEntry: false }) === undefined) cpSync(`${TREE}/dist/cni/relay`, path);
}

export function removeTree(): void {
  rmSync(`${OPT}/weir`, { recursive: true, force: true });
}

/** Starts a command of weir on the node. It ends with this process. */
export function startOnNode(command: readonly string[]): ChildProcess {
  const words = [`${TREE}/libexec/setpriv`, '--pdeathsig', 'TERM', `${TREE}/bin/weir`, ...command];
  const child = spawn(`${TREE}/libexec/busybox`, ['nsenter', '-t', '1', '-m', '--', ...words], {
    env: { PATH },
    stdio: ['ignore', 'inherit', 'inherit'],
  });
  if (child.pid !== undefined) leavePod(child.pid);
  return child;
}

/** Moves a process into the cgroups of the node's first one. The runtime kills all that stay in those of the pod. */
function leavePod(pid: number): void {
  for (const line of read('/proc/1/cgroup').trim().split('\n')) {
    const [, controllers = '', path = ''] = /^\d+:(?:name=)?([^:]*):(.*)$/.exec(line) ?? [];
    const file = (controllers === '' ? ['', 'unified'] : [controllers])
      .map((hierarchy) => `${ROOT}/sys/fs/cgroup/${hierarchy}${path}/cgroup.procs`)
      .find((each) => existsSync(each));
    if (file !== undefined) writeFileSync(file, `${pid}`);
  }
}

/** Returns the address at which kubelet reaches the API server. Its ClusterIP works only after weir has started. */
export function kubeletServer(): string {
  const running = readdirSync('/proc')
    .filter((pid) => /^\d+$/.test(pid) && read(`/proc/${pid}/comm`) === 'kubelet\n')
    .flatMap((pid) => /\0--kubeconfig[=\0]([^\0]+)/.exec(read(`/proc/${pid}/cmdline`))?.[1] ?? []);
  for (const path of [...running, ...KUBELET_CONFIGS]) {
    const server = /\bserver"?:\s*["']?(https:\/\/[^\s"',}]+)/.exec(read(ROOT + path))?.[1];
    if (server !== undefined) return server;
  }
  throw new CommandError("cannot find kubelet's kubeconfig, which has the address of the API server", {
    hint: 'set the value apiServer of the chart',
  });
}
