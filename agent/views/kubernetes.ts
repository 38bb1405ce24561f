/** Installs and uninstalls Kubernetes. Its code is loaded by the first command that needs it. */
import { rmSync } from 'node:fs';
import { type api, KeyedLock, UserError } from '../../base/core/index.ts';
import type { Cluster } from '../../cluster/index.ts';
import type { Installer } from '../../features/cni/index.ts';
import { type Endpoints, isOfDocker, type OwnNetworks, requestedSpec } from '../../network/endpoint/index.ts';
import { POD_NETWORK } from '../../base/identity/index.ts';
import { isContained } from '../../base/kernel/index.ts';
import type * as Code from '../../features/kubernetes/index.ts';
import type { KubernetesCalls } from '../api/kubernetes.ts';
import type { NetworkCalls } from '../api/networks.ts';
import { RESTART_MS } from '../cluster/commands.ts';
import { driverName } from '../sandbox/plan.ts';

interface Sources {
  /** For the credentials, the settings and the copies of objects. */
  folder: string;
  kubernetes: { nodeName: string | undefined } | undefined;
  kubernetesFacts: (confDir?: string) => Code.HostFacts;
  cluster: Cluster | undefined;
  ownNetworks: OwnNetworks;
  endpoints: Endpoints;
  cniInstaller: Installer;
  createNetwork: NetworkCalls['createNetwork'];
  restart?: () => void;
}

export function kubernetesCalls(parts: Sources): KubernetesCalls {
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
  const role = roleOf(parts);
  const nodeName = parts.kubernetes?.nodeName;
  return {
    state: () => ({ role, ...(nodeName !== undefined && { nodeName }), isRestarting }),
    manifest: async (isServicesOnly) => ({
      yaml: (await load()).manifestOf(isServicesOnly ? 'services' : 'node'),
    }),
    install: (request) => change(() => install(parts, request)),
    uninstall: () => (role === 'none' ? { role, removed: [] } : change(() => uninstall(parts))),
  };
}

function roleOf({ kubernetes }: Sources): api.KubernetesState['role'] {
  if (kubernetes === undefined) return 'none';
  return kubernetes.nodeName === undefined ? 'services' : 'node';
}

function load(): Promise<typeof Code> {
  if (isContained())
    throw new UserError('CNI_NOT_INSTALLABLE', 'the managed plugin does not support Kubernetes', {
      hint: 'install the package of weir',
    });
  return import('../../features/kubernetes/index.ts');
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
  return (await load()).install(host, request);
}

/** On a single host it is ready to span a cluster, so that pods keep running when further nodes come. */
async function createNetwork(parts: Sources, spec: api.NetworkSpec): Promise<void> {
  try {
    if (parts.cluster !== undefined) await parts.createNetwork(spec);
    else await parts.ownNetworks.createBeforeCluster(requestedSpec(spec, driverName()));
  } catch (error) {
    // a host that has just joined may have got the cluster's network meanwhile
    const pools = parts.ownNetworks.named(spec.name)?.pools ?? [];
    if (spec.subnets?.every((subnet) => pools.includes(subnet)) !== true) throw error;
  }
}

async function uninstall(parts: Sources): Promise<api.KubernetesRemoval> {
  const { folder, endpoints, cniInstaller } = parts;
  const role = roleOf(parts);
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
