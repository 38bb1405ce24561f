/**
 * The API routes behind `weir service`. They list, create, change and delete services, which are load balancers in
 * front of containers. The list also has each port of `docker run -p`, as a service without a name, and the services
 * that features add, such as those of Kubernetes.
 */
import { type api, badRequest, type Call, type Routes, UserError } from '../../base/core/index.ts';
import type { Datapath } from '../datapath/index.ts';
import type { Endpoints } from '../endpoint/index.ts';
import { type Extensions, wrappedBy } from '../extensions.ts';
import type { BackendView, ServiceCommands, ServiceRegistry, ServiceView } from '../service/index.ts';
import type { NetworkConfig } from '../settings.ts';
import type { AuditedServiceChange } from './service-audit.ts';

const NO_OWNER = { network: '', containerId: '', containerName: '', project: '', service: '', endpointId: 0 };

interface Sources {
  config: NetworkConfig;
  datapath: Datapath;
  services: ServiceRegistry;
  endpoints: Endpoints;
  serviceCommands: ServiceCommands;
  extensions: Extensions;
}

/**
 * @error SERVICE_NOT_FOUND This host has no service with the given name or port, or no service or published port with
 * the given ID. `weir service list` shows the names, ports and IDs.
 */
export function serviceRoutes(parts: Sources, audited: AuditedServiceChange): Routes {
  const { serviceCommands: commands, extensions } = parts;
  /** Throws if a feature, such as Kubernetes, manages the service of this name, so that commands must not change it. */
  const requireOwn = (name: string, verb: 'edit' | 'delete'): void => {
    for (const other of extensions.otherServices) other.requireOwn?.(name, verb);
  };
  const edit = (
    call: Pick<Call<'createService'>, 'body' | 'audit'>,
    action: 'create' | 'update',
  ): Promise<api.Service[]> => {
    const spec = call.body();
    requireOwn(spec.name, 'edit');
    const change = async (): Promise<api.Service[]> =>
      (await commands[action](spec)).map((view) => namedService(view, parts.config.nodeName));
    return audited(call, change, ([first]) => first?.name);
  };
  return {
    listServices: ({ query }) =>
      serviceViews(parts).filter((service) =>
        Object.entries(query).every(([field, value]) => service[field as keyof typeof query] === value),
      ),
    getService: ({ id }) => {
      const found = serviceViews(parts).find((service) => service.id === id);
      if (found === undefined) throw new UserError('SERVICE_NOT_FOUND', `no service ${id} on this host`);
      return found;
    },
    createService: (call) => edit(call, 'create'),
    updateService: (call) => edit(call, 'update'),
    deleteService: async (call) => {
      const { name, ...where } = call.query;
      if (name === undefined) throw badRequest('parameter "name" is missing');
      requireOwn(name, 'delete');
      const remove = wrappedBy(commands.delete.bind(commands), extensions.serviceDeleter);
      const deletion: api.Deletion = await audited(
        call,
        () => remove(name, where),
        () => name,
      );
      for (const address of deletion.released ?? [])
        call.audit({ event: 'floating.release', address, service: name });
      return deletion;
    },
  };
}

/** Returns the published ports of containers, then the services. */
function serviceViews(parts: Sources): api.Service[] {
  return [
    ...publishedPorts(parts),
    ...parts.services.list().map((view) => namedService(view, parts.config.nodeName)),
    ...parts.extensions.otherServices.flatMap(({ list }) => list()),
  ];
}

/** Returns each port of `docker run -p` as a service without a name and with one backend. */
export function publishedPorts({
  config: { nodeName: node },
  endpoints,
  datapath,
}: Pick<Sources, 'config' | 'endpoints' | 'datapath'>): api.Service[] {
  const owners = new Map(endpoints.list().map((endpoint) => [endpoint.key, endpoint]));
  return datapath.ports.list().map(({ id, protocol: name, hostAddress, hostPort, address, port, key }) => {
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

/** Converts a service to the format of the API. `node` is the name of this host. */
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
    backends: [...view.backends.map((backend) => backendView(backend, node)), ...peerBackends(view)],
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

/** Returns the backends that the service has in other clusters of a mesh. */
function peerBackends({ peers = [] }: ServiceView): api.ServiceBackend[] {
  return peers.map(({ isUsed, ...backend }) => ({ ...backend, remote: true, weight: 1, inUse: isUsed }));
}

function backendView(
  { address, port, weight, state, member }: BackendView,
  node: string,
): api.ServiceBackend {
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
