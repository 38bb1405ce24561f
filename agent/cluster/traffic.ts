/** Connects containers of this host with those of other hosts. */
import type { Environment, Subsystem } from '../subsystem.ts';
import type { Parts } from '../parts.ts';
import { addressOfNode } from '../views/node.ts';
import { ClusterBackends } from './backends.ts';
import type { SharedBackend } from './backends.ts';
import { ClusterContainers } from './containers.ts';
import { ClusterHosts } from './hosts.ts';
import { localAddresses } from './local-addresses.ts';

/**
 * Connects containers of this host with those of other hosts. Without a cluster, removes leaked state of a former one.
 */
export function openClusterContainers(
  { config, log }: Environment,
  parts: Pick<
    Parts,
    'cluster' | 'store' | 'datapath' | 'networks' | 'ipam' | 'services' | 'policy' | 'policyLabels'
  >,
): Subsystem & { containers: ClusterContainers | undefined; hosts: ClusterHosts | undefined } {
  const { cluster, store, datapath, networks, services, policy, policyLabels } = parts;
  if (cluster === undefined)
    return { containers: undefined, hosts: undefined, restore: () => disconnect(datapath) };
  const backends = new ClusterBackends({
    ...{ services, log: log.child('cluster') },
    networks: () => {
      const used = new Set(
        [...datapath.endpoints.list(), ...services.definitions()].map(({ networkId }) => networkId),
      );
      const shared = networks.list().filter(({ id, isSpanned }) => isSpanned === true && used.has(id));
      return new Map(shared.flatMap(({ name, id }) => (name === undefined ? [] : [[name, id] as const])));
    },
    isLost: (node) => cluster.nodes.isLost(node),
  });
  const backendOf = (containerId: string, endpoint: string): { backend?: SharedBackend } => {
    const [declared, state] = [services.declarationOf(containerId), services.containerState(containerId)];
    return declared === undefined || state === undefined
      ? {}
      : { backend: { containerId, endpoint, ...declared, state } };
  };
  const common = {
    ...{ shared: cluster.store, local: store, node: config.nodeName, datapath },
    address: () => addressOfNode({ config, datapath }),
  };
  const hosts = new ClusterHosts({ ...common, routing: config.routing });
  const containers = new ClusterContainers({
    ...{ ...common, cluster, backends, backendOf, networks },
    isLocal: localAddresses(parts),
    hasPolicy: () => policy.isCaughtUp,
    onLabels: (labels) => void policyLabels.follow(policyLabels.rulesOf(labels)),
    log: log.child('cluster'),
  });
  networks.onChange.add(() => containers.connect());
  const restore = async (): Promise<void> => {
    await datapath.overlay.open();
    await Promise.all([hosts.restore(), containers.restore()]);
  };
  const serve = (): void => {
    datapath.overlay.sweep();
    hosts.open();
    containers.open();
  };
  const close = (): void => {
    hosts.close();
    containers.close();
  };
  return { containers, hosts, restore, serve, close };
}

/** Removes the hosts and containers of a former cluster from the datapath. */
function disconnect({ hosts, overlay }: Parts['datapath']): Promise<void> {
  hosts.set(new Map());
  return overlay.shut();
}
