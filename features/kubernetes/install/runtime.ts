/**
 * Checks that kubelet's container runtime will find weir's CNI plugin. Distributions and k3s keep plugins and their
 * configurations in different folders. So this file finds the runtime's socket from kubelet's command line, and
 * requests the folders from the runtime. `weir kubernetes install` installs into them, and `weir status` reports if
 * they lack the plugin.
 */
import { existsSync, readdirSync, readFileSync, statSync } from 'node:fs';
import { basename, join, resolve } from 'node:path';
import { yaml } from '../../../base/core/index.ts';
import { askRuntimeFolders, type RuntimeFolders } from '../../cni/index.ts';
import type { Remedies } from '../remedies.ts';
import { findProcesses, flagValue } from './processes.ts';

const SOCKETS = { kubelet: '/run/containerd/containerd.sock', k3s: '/run/k3s/containerd/containerd.sock' };

/** Returns the socket of the runtime for the command line of kubelet or k3s, which runs in `folder`. */
export function runtimeSocket(words: readonly string[], folder: string): string {
  const isK3s = basename(words[0] ?? '').startsWith('k3s');
  const endpoint =
    flagValue(words, 'container-runtime-endpoint') ??
    (isK3s ? SOCKETS.k3s : configuredEndpoint(words, folder));
  return (endpoint ?? SOCKETS.kubelet).replace(/^unix:\/\//, '');
}

/**
 * Returns the runtime's endpoint from kubelet's configuration file and its drop-in files. The last one that sets it
 * wins.
 */
function configuredEndpoint(words: readonly string[], folder: string): string | undefined {
  const [file, dropIns] = [flagValue(words, 'config'), flagValue(words, 'config-dir')];
  const dropInFiles = (dropIns ? readdirSync(resolve(folder, dropIns)) : [])
    .filter((name) => name.endsWith('.conf'))
    .toSorted()
    .map((name) => join(dropIns ?? '', name));
  return [...(file ? [file] : []), ...dropInFiles]
    .map(
      (path): unknown => yaml().parse(readFileSync(resolve(folder, path), 'utf8'))?.containerRuntimeEndpoint,
    )
    .findLast((endpoint): endpoint is string => typeof endpoint === 'string' && endpoint !== '');
}

/**
 * Asks kubelet's runtime for its CNI folders. Resolves to undefined if no kubelet runs, or if the runtime does not name
 * them.
 */
export async function findRuntimeFolders(): Promise<RuntimeFolders | undefined> {
  const [pid] = findProcesses(/^(kubelet|k3s-server|k3s-agent)$/);
  if (pid === undefined) return undefined;
  try {
    const words = readFileSync(`/proc/${pid}/cmdline`, 'utf8').split('\0');
    return await askRuntimeFolders(runtimeSocket(words, `/proc/${pid}/cwd`));
  } catch {
    return undefined; // kubelet itself reports a runtime that does not answer
  }
}

/**
 * Returns why the runtime cannot call weir, with the remedy; undefined if it can. `installed` is the folder into which
 * weir has written its CNI configuration.
 */
export function runtimeProblem(
  { binDirs, confDir, needsLoopback }: RuntimeFolders,
  installed: string | undefined,
  remedies: Remedies,
): string | undefined {
  const lacks = (plugin: string): boolean => !binDirs.some((folder) => existsSync(join(folder, plugin)));
  if (lacks('weir'))
    return `no pod can start, because containerd finds no plugin weir in ${binDirs.join(' or ')}: ${remedies.installAgain}, and leave out ${remedies.binDir}`;
  if (installed !== undefined && !isSameFolder(installed, confDir))
    return `new pods do not use weir, because containerd reads ${confDir}, not ${installed}: ${remedies.installAgain}, and leave out ${remedies.confDir}`;
  if (needsLoopback && lacks('loopback'))
    return `no pod can start, because containerd finds no plugin loopback in ${binDirs.join(' or ')}: copy it there from the package containernetworking-plugins or kubernetes-cni`;
  return undefined;
}

/** Returns whether two paths lead to the same folder, which links and mounts can give several paths. */
function isSameFolder(first: string, second: string): boolean {
  const [one, other] = [first, second].map((path) => statSync(path, { throwIfNoEntry: false }));
  return one?.dev === other?.dev && one?.ino === other?.ino;
}
