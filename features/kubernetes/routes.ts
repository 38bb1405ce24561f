/**
 * The agent's HTTP API for `weir kubernetes install` and `uninstall`, which make weir the network plugin of this node,
 * or remove it. The agent reads its Kubernetes settings only when it starts, so it restarts after each change, and
 * refuses further changes until then.
 *
 * Every agent has these routes, but the rest of the feature (index.ts) is loaded only when a command needs it.
 * `cluster` here is weir's own cluster, not Kubernetes'.
 */
import { rmSync } from 'node:fs';
import { type api, badRequest, KeyedLock, type Routes, UserError } from '../../base/core/index.ts';
import { POD_NETWORK } from '../../base/identity/index.ts';
import { isContained } from '../../base/kernel/index.ts';
import type { Cluster } from '../../cluster/index.ts';
import type { NetworkCommands } from '../../driver/index.ts';
import { type Endpoints, isOfDocker, type OwnNetworks } from '../../network/endpoint/index.ts';
import { type Installer, requireAbsolutePaths } from '../cni/index.ts';
import { RESTART_MS } from '../multi-host/index.ts';
import type * as Code from './index.ts';

interface Sources {
  /** The folder for the credentials, the settings and the copies of objects. */
  folder: string;
  kubernetes: { nodeName: string | undefined } | undefined;
  kubernetesFacts: (confDir?: string) => Code.HostFacts;
  cluster: Cluster | undefined;
  ownNetworks: OwnNetworks;
  endpoints: Endpoints;
  cniInstaller: Installer;
  networkCommands: NetworkCommands;
  restart?: () => void;
}

/**
 * Returns the API routes. The agent restarts after a change. The audit log gets no credentials.
 * @error KUBERNETES_IN_USE `weir kubernetes uninstall` is refused while this node has pods, because they would lose
 * their policy. Drain the node first. Draining leaves the pods of DaemonSets: remove those with `kubeadm reset`, or
 * stop kubelet and run `crictl rmp --all --force`. The error also occurs while the agent is restarting after an earlier
 * `install` or `uninstall`; in that case, try again.
 */
export function kubernetesRoutes(parts: Sources): Routes {
  const changes = new KeyedLock();
  let isRestarting = false;
  const change = <T>(work: () => Promise<T>): Promise<T> =>
    changes.run('', async () => {
      if (isRestarting)
        throw new UserError('KUBERNETES_IN_USE', 'the agent restarts after another change', {
          hint: 'try again',
        });
      const result = await work();
      isRestarting = true;
      setTimeout(() => parts.restart?.(), RESTART_MS);
      return result;
    });
  const role = nodeRole(parts);
  const nodeName = parts.kubernetes?.nodeName;
  return {
    getKubernetes: () => ({ role, ...(nodeName !== undefined && { nodeName }), isRestarting }),
    getKubernetesManifest: async ({ query }) => ({
      yaml: (await loadCode()).buildManifest(query.servicesOnly === true ? 'services' : 'node'),
    }),
    installKubernetes: async ({ body, audit }) => {
      const request = checked(body());
      const result = await change(() => install(parts, request));
      const files = result.files.map(({ path }) => path);
      audit({ event: 'kubernetes.install', server: result.server, nodeName: result.nodeName, files });
      return result;
    },
    uninstallKubernetes: async ({ audit }) => {
      if (role === 'none') return { role, removed: [] };
      const result = await change(() => uninstall(parts));
      audit({ event: 'kubernetes.uninstall' });
      return result;
    },
  };
}

const TOKEN_FIELDS = ['server', 'ca', 'token'] as const;
const NODE_FIELDS = ['nodeName', 'binDir', 'confDir', 'subnets'] as const;

/** Throws UserError REQUEST_INVALID for fields that do not fit together. */
function checked(request: api.KubernetesInstallRequest): api.KubernetesInstallRequest {
  const has = (key: keyof typeof request): boolean => request[key] !== undefined;
  if (has('kubeconfig') ? TOKEN_FIELDS.some(has) || has('tokenFile') : !TOKEN_FIELDS.every(has))
    throw badRequest('$ needs either kubeconfig, or server, ca and token');
  const ofNode = NODE_FIELDS.find(has);
  if (request.servicesOnly === true && ofNode !== undefined)
    throw badRequest(`$.${ofNode} is not possible with servicesOnly`);
  requireAbsolutePaths(request, ['kubeconfig', 'tokenFile', 'binDir', 'confDir']);
  return { servicesOnly: false, subnets: [], ...request };
}

function nodeRole({ kubernetes }: Sources): api.KubernetesState['role'] {
  if (kubernetes === undefined) return 'none';
  return kubernetes.nodeName === undefined ? 'services' : 'node';
}

/** Loads the code for Kubernetes. Throws UserError CNI_NOT_INSTALLABLE in the managed plugin. */
export function loadCode(): Promise<typeof Code> {
  if (isContained())
    throw new UserError('CNI_NOT_INSTALLABLE', 'the managed plugin does not support Kubernetes', {
      hint: 'install the package of weir',
    });
  return import('./index.ts');
}

async function install(
  parts: Sources,
  request: api.KubernetesInstallRequest,
): Promise<api.KubernetesInstallation> {
  const host = {
    folder: parts.folder,
    nodeName: parts.kubernetes?.nodeName,
    facts: parts.kubernetesFacts,
    createNetwork: (spec: api.NetworkSpec) => createNetwork(parts, spec),
    installCni: (files: api.CniInstallRequest) => parts.cniInstaller.install(files, { hasNetavark: false }),
  };
  return (await loadCode()).install(host, request);
}

/** Creates the pods' network. It is cluster-wide even on a single host, so that pods keep running when nodes are added. */
async function createNetwork(parts: Sources, spec: api.NetworkSpec): Promise<void> {
  try {
    if (parts.cluster !== undefined) await parts.networkCommands.create(spec);
    else await parts.networkCommands.createBeforeCluster(spec);
  } catch (error) {
    // a host that has just joined may have got the cluster's network meanwhile
    const pools = parts.ownNetworks.named(spec.name)?.pools ?? [];
    if (spec.subnets?.every((subnet) => pools.includes(subnet)) !== true) throw error;
  }
}

async function uninstall(parts: Sources): Promise<api.KubernetesRemoval> {
  const { folder, endpoints, cniInstaller } = parts;
  const role = nodeRole(parts);
  const pods = endpoints.list().filter((each) => each.network === POD_NETWORK && !isOfDocker(each));
  if (role === 'node' && pods.length > 0)
    throw new UserError(
      'KUBERNETES_IN_USE',
      `pods would lose their policy, such as ${pods[0]?.containerName}`,
      {
        hint: 'drain this node, and remove the remaining pods with `kubeadm reset` or `crictl rmp --all --force`',
      },
    );
  const removed = role === 'node' ? await cniInstaller.removeConfigurations(POD_NETWORK) : [];
  rmSync(folder, { recursive: true, force: true, maxRetries: 3 });
  return { role, removed: [...removed, `${folder} removed`] };
}
