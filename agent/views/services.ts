/** Services and published ports in the format of the API. */
import type { api } from '../../base/core/index.ts';
import type { BackendView, ServiceView, ServiceRegistry } from '../../network/service/index.ts';
import type { Datapath } from '../../network/datapath/index.ts';
import type { Endpoints } from '../../network/endpoint/index.ts';
import type { ClusterContainers } from '../../features/span/index.ts';
import type { AgentConfig } from '../config/config.ts';

const NO_OWNER = { network: '', containerId: '', containerName: '', project: '', service: '', endpointId: 0 };

interface Sources {
  config: AgentConfig;
  datapath: Datapath;
  services: ServiceRegistry;
  endpoints: Endpoints;
  containers: ClusterContainers | undefined;
}

/** Returns the published ports of containers, then the services. */
export function serviceViews(parts: Sources): api.Service[] {
  const own = parts.services.list();
  const others = parts.containers?.servicesElsewhere() ?? [];
  return [
    ...publishedPorts(parts),
    ...[...own, ...others].map((view) => namedService(view, parts.config.nodeName)),
  ];
}

export function publishedPorts({
  config: { nodeName: node },
  endpoints,
  datapath,
}: Pick<Sources, 'config' | 'endpoints' | 'datapath'>): api.Service[] {
  const owners = new Map(endpoints.list().map((endpoint) => [endpoint.key, endpoint]));
  return datapath.services.list().map(({ id, protocol: name, hostAddress, hostPort, address, port, key }) => {
    const owner = owners.get(key) ?? NO_OWNER;
    const { network, containerId, containerName, project, service, endpointId = 0 } = owner;
    const protocol = name === 'tcp' ? 'TCP' : 'UDP';
    return {
      id,
      name: '',
      protocol,
      origin: ['published'],
      frontend: { address: hostAddress, port: hostPort, protocol },
      backends: [{ address, port, container: containerName, node, state: 'healthy', weight: 1 }],
      network,
      containerId,
      containerName,
      project,
      service,
      endpoint: endpointId,
      addresses: [hostAddress],
      names: [],
      hostPorts: [hostPort],
      affinitySeconds: 0,
    };
  });
}

/** `node` is the name of this host. */
export function namedService(view: ServiceView, node: string): api.Service {
  const { id, name, network, port, addresses, names, hostPorts, affinitySeconds } = view;
  const protocol = view.protocol.toUpperCase() as api.ServiceProtocol;
  const labels = view.backends.find(({ member }) => member !== undefined)?.member?.labels ?? {};
  return {
    id,
    name,
    protocol,
    network,
    origin: [...view.origins],
    frontend: { address: addresses[0] ?? '', port, protocol },
    backends: [...view.backends.map((backend) => backendOf(backend, node)), ...peersOf(view)],
    containerId: '',
    containerName: '',
    endpoint: 0,
    project: labels['com.docker.compose.project'] ?? '',
    service: labels['com.docker.compose.service'] ?? '',
    addresses: [...addresses],
    names,
    hostPorts: [...hostPorts],
    ...(view.floating && { floating: [...view.floating] }),
    affinitySeconds,
  };
}

function peersOf({ peers = [] }: ServiceView): api.ServiceBackend[] {
  return peers.map(({ isUsed, ...backend }) => ({ ...backend, remote: true, weight: 1, inUse: isUsed }));
}

function backendOf({ address, port, weight, state, member }: BackendView, node: string): api.ServiceBackend {
  const place =
    member === undefined
      ? { container: '', node: '' }
      : {
          container: member.containerName,
          node: member.node ?? node,
          ...(member.node !== undefined && { remote: true }),
        };
  return { address, port, ...place, state, weight };
}
