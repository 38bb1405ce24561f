/**
 * Finds the folders in which containerd looks for CNI plugins and their configurations, so that weir installs its
 * plugin on a Kubernetes node where it will be found. Distributions and k3s configure other folders than the default.
 * The answer comes from the status call of the CRI, the API through which kubelet controls a container runtime.
 */

export interface RuntimeFolders {
  /** The folders for plugins; at least one. */
  binDirs: string[];
  confDir: string;
  /** Whether containerd runs the CNI plugin `loopback` for each pod, so that this must be installed too. */
  needsLoopback: boolean;
}

interface CniConfig {
  PluginDirs?: string[] | null;
  PluginConfDir?: string;
  Networks?: { Config?: { Name?: string } }[] | null;
}

const LIMIT_MS = 3_000;

/** Reads the verbose status of a CRI. Returns undefined if it names no folders, as with the runtime CRI-O. */
export function foldersIn({ cniconfig = '{}' }: Partial<Record<string, string>>): RuntimeFolders | undefined {
  const { PluginDirs, PluginConfDir: confDir = '', Networks } = JSON.parse(cniconfig) as CniConfig;
  const binDirs = (PluginDirs ?? []).filter((folder) => folder.startsWith('/'));
  if (binDirs.length === 0 || !confDir.startsWith('/')) return undefined;
  const needsLoopback = (Networks ?? []).some(({ Config }) => Config?.Name === 'cni-loopback');
  return { binDirs, confDir, needsLoopback };
}

/** Rejects if the runtime does not answer. */
export async function askRuntimeFolders(socket: string): Promise<RuntimeFolders | undefined> {
  const { ContainerdClient } = await import('../containerd/client.ts');
  const client = new ContainerdClient(socket, LIMIT_MS);
  try {
    return foldersIn(await client.criInfo());
  } finally {
    client.close();
  }
}
