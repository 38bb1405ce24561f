/**
 * Assembles the objects that let containers of this host reach those of the cluster's other hosts, and starts and stops
 * them with the agent: `ClusterHosts` for the routes to other hosts, `ClusterContainers` for their containers, and
 * `ClusterBackends` for the containers that are backends of a load-balanced service. The packets themselves are
 * forwarded by the datapath, whose maps these objects fill.
 */
import type { Subsystem } from '../../base/core/index.ts';
import type { Datapath, NameMap, Routing } from '../../network/datapath/index.ts';
import type { Runtime } from '../../network/endpoint/index.ts';
import type { MultiHostOptions } from './options.ts';
import { ClusterBackends } from './containers/backends.ts';
import type { SharedBackend } from './containers/shared-container.ts';
import { ClusterContainers } from './containers/containers.ts';
import type { HostHealth } from './health/host-health.ts';
import { ClusterHosts } from './hosts.ts';
import { localAddresses } from './containers/local-addresses.ts';

interface Options extends MultiHostOptions {
  nameMap: NameMap;
  routing: Routing;
  health: HostHealth;
  aliasesOf: Runtime['aliasesOf'];
  /** Whether the present policy of the cluster is in force. */
  hasPolicy: () => boolean;
  /** Called with the labels of containers of other hosts. */
  onLabels: (labels: readonly string[]) => void;
}

/**
 * Creates the objects, and returns them with the steps that the agent calls: `restore` fills the maps with the hosts
 * and containers that were known before a restart, and `serve` starts to watch etcd for changes.
 */
export function openTraffic(
  options: Options,
): Subsystem & { containers: ClusterContainers; hosts: ClusterHosts } {
  const { cluster, store, datapath, networks, services, address, routing, hasPolicy, onLabels, log } =
    options;
  const { health, aliasesOf } = options;
  const backends = new ClusterBackends({
    services,
    log,
    networks: () => {
      const used = new Set(
        [...datapath.endpoints.list(), ...services.definitions()].map(({ networkId }) => networkId),
      );
      // `isSpanned` marks a cluster-wide network. A network that Docker Swarm has created is included only if this host
      // has a container or service on it.
      const shared = networks
        .list()
        .filter(({ id, isSpanned, isOfSwarm }) => isSpanned === true && (isOfSwarm !== true || used.has(id)));
      return new Map(shared.flatMap(({ name, id }) => (name === undefined ? [] : [[name, id] as const])));
    },
    // `boot` is a number that changes when a host reboots, which ends the containers that it has published before.
    isLost: (node, boot) => health.isLost(node, boot) || health.isStopped(node),
  });
  const { journals, node } = cluster;
  const common = { shared: cluster.store, local: store, journals, node, datapath, address, health };
  const hosts = new ClusterHosts({ ...common, routing });
  const containers = new ClusterContainers({
    ...common,
    cluster,
    nameMap: options.nameMap,
    backends,
    backendOf: (containerId, endpoint) => backendField(options, containerId, endpoint),
    aliasesOf,
    networks,
    hasPolicy,
    onLabels,
    log,
    isLocal: localAddresses(options),
  });
  networks.onChange.add(() => containers.connect());
  const restore = async (): Promise<void> => {
    await datapath.overlay.open();
    // Other hosts' containers are restored from a copy on this host's disk. New maps have only these, so an upgrade that
    // replaces the maps reads etcd too.
    await Promise.all([hosts.restore(), containers.restore({ current: datapath.object.isMigrating })]);
  };
  const serve = (): void => {
    hosts.open();
    containers.open();
  };
  const close = (): void => {
    hosts.close();
    containers.close();
  };
  return { containers, hosts, restore, serve, close };
}

/**
 * Returns the field `backend` of a container's published record, or nothing if the container is no backend of a
 * service. It has the service ports that the container declares with its labels. On a mesh network, which other
 * clusters share, `defined` adds the ports of `weir service create` that select the container.
 */
function backendField(
  { services, networks, datapath }: Options,
  containerId: string,
  endpoint: string,
): { backend?: SharedBackend } {
  const state = services.containerState(containerId);
  const declared = state && services.declarationOf(containerId);
  if (declared === undefined || state === undefined) return {};
  const { isMesh } = networks.find(datapath.endpoints.get(endpoint)?.networkId ?? '') ?? {};
  const defined = isMesh ? services.definedPortsOf(endpoint) : undefined;
  const backend: SharedBackend = {
    containerId,
    endpoint,
    ...declared,
    state,
    acceptsRelay: true,
    knowsFloating: true,
  };
  return { backend: defined === undefined ? backend : { ...backend, defined } };
}

/** Removes the hosts and containers of a former cluster from the datapath. */
export function disconnect({ hosts, overlay }: Datapath): Promise<void> {
  hosts.set(new Map());
  return overlay.shut();
}
