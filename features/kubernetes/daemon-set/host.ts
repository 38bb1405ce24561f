/**
 * Lets the pod of weir's Helm chart work outside its container, on the Kubernetes node itself. The pod copies weir's
 * folder (the "tree") from its image to /opt/weir on the node, and starts the agent from there, in the node's mount
 * namespace and outside the pod's cgroup. So weir runs as if it were installed, and its helper processes outlive the
 * pod: the proxies, and the process that holds the firewall's guard. This file also reads and writes files of the node.
 */
import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { cpSync, existsSync, lstatSync, readdirSync, renameSync, rmSync, writeFileSync } from 'node:fs';

import { CommandError } from '../../../base/command/index.ts';
import { readHostFile } from '../../../base/core/index.ts';
import { MARK } from '../remedies.ts';
import type { NodeFiles } from './host-name.ts';

/** The node's root folder. The pod shares the node's processes, so process 1 is the node's init. */
const ROOT = '/proc/1/root';
const TREE = '/opt/weir';
/** The node's /opt, which the chart mounts. It may be a symbolic link there. */
const OPT = '/host/opt';
const BUSYBOX = `${TREE}/libexec/busybox`;
/** The start of a busybox command that runs a program in the node's mount namespace. */
const ENTER = ['nsenter', '-t', '1', '-m', '--'];
/** This link exists if weir's systemd service is enabled on the node. */
const UNIT = '/etc/systemd/system/multi-user.target.wants/weir.service';
const PATH = '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin';
/** The paths of kubelet's kubeconfig with kubeadm, k3s, RKE2 and most other distributions. */
const KUBELET_CONFIGS = [
  '/etc/kubernetes/kubelet.conf',
  '/var/lib/rancher/k3s/agent/kubelet.kubeconfig',
  '/var/lib/rancher/rke2/agent/kubelet.kubeconfig',
  '/var/lib/kubelet/kubeconfig',
];

/** Whether a package or the archive has installed weir on the node. The pod then uses that agent, and starts none. */
export function hasOwnInstallation(): boolean {
  const hasUnit = lstatSync(ROOT + UNIT, { throwIfNoEntry: false }) !== undefined;
  return hasUnit || (existsSync(`${OPT}/weir/bin`) && !existsSync(`${OPT}/weir/${MARK}`));
}

/** Replaces /opt/weir on the node by the image's copy. Running programs keep their old files. */
export function copyTree(): void {
  const [target, next, former] = [`${OPT}/weir`, `${OPT}/.weir-next`, `${OPT}/.weir-former`];
  for (const path of [next, former]) rmSync(path, { recursive: true, force: true });
  cpSync(TREE, next, { recursive: true, verbatimSymlinks: true });
  writeFileSync(`${next}/${MARK}`, '');
  if (existsSync(target)) renameSync(target, former);
  renameSync(next, target);
  rmSync(former, { recursive: true, force: true });
}

/**
 * Installs weir's CNI program (features/cni/relay.c) as the plugin `loopback` if containerd has none, as with k3s. It
 * is never removed, because any other network plugin needs it too.
 */
export function supplyLoopback(binDir = '/opt/cni/bin'): void {
  const path = `${binDir.startsWith('/opt/') ? OPT + binDir.slice('/opt'.length) : ROOT + binDir}/loopback`;
  if (lstatSync(path, { throwIfNoEntry: false }) === undefined) cpSync(`${TREE}/dist/cni/relay`, path);
}

export function removeTree(): void {
  rmSync(`${OPT}/weir`, { recursive: true, force: true });
}

/**
 * Runs a script with a path as $1 on the node, where absolute links lead to the right files. $0 is busybox. Throws
 * CommandError.
 */
function runOnNode(script: string, path: string, input = ''): string {
  const words = [...ENTER, BUSYBOX, 'sh', '-c', script, BUSYBOX, path];
  const { status, stdout, stderr, error } = spawnSync(BUSYBOX, words, { input, encoding: 'utf8' });
  if (status !== 0) throw new CommandError(`${path} on the node: ${error?.message ?? stderr.trim()}`);
  return stdout;
}

/** Reads and writes files on the node. It works only after `copyTree`. */
export const nodeFiles: NodeFiles = {
  read: (path) => runOnNode('[ ! -e "$1" ] || "$0" cat "$1"', path),
  write: (path, text) =>
    void runOnNode(
      'umask 077 && "$0" mkdir -p "${1%/*}" && "$0" cat >"$1.new" && "$0" mv "$1.new" "$1"',
      path,
      text,
    ),
};

/** Starts a command of weir on the node. It ends with this process. */
export function startOnNode(command: readonly string[]): ChildProcess {
  const words = [`${TREE}/libexec/setpriv`, '--pdeathsig', 'TERM', `${TREE}/bin/weir`, ...command];
  const child = spawn(BUSYBOX, [...ENTER, ...words], {
    env: { PATH },
    stdio: ['ignore', 'inherit', 'inherit'],
  });
  if (child.pid !== undefined) leavePod(child.pid);
  return child;
}

/** Moves a process into the cgroups of the node's init process. The runtime kills all that stay in the pod's cgroups. */
function leavePod(pid: number): void {
  for (const line of readHostFile('/proc/1/cgroup').trim().split('\n')) {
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
    .filter((pid) => /^\d+$/.test(pid) && readHostFile(`/proc/${pid}/comm`) === 'kubelet\n')
    .flatMap((pid) => /\0--kubeconfig[=\0]([^\0]+)/.exec(readHostFile(`/proc/${pid}/cmdline`))?.[1] ?? []);
  for (const path of [...running, ...KUBELET_CONFIGS]) {
    const server = /\bserver"?:\s*["']?(https:\/\/[^\s"',}]+)/.exec(readHostFile(ROOT + path))?.[1];
    if (server !== undefined) return server;
  }
  throw new CommandError("cannot find kubelet's kubeconfig, which has the address of the API server", {
    hint: 'set the value apiServer of the chart',
  });
}
