/**
 * Answers the NetworkDriver calls of Docker's plugin protocol, which dockerd sends for networks with `--driver weir`.
 * `docker network create` causes CreateNetwork. The start of a container causes CreateEndpoint (create its interface),
 * Join (return the interface and its routes) and ProgramExternalConnectivity (publish its ports). Its stop causes
 * RevokeExternalConnectivity, Leave and DeleteEndpoint.
 *
 * This file only translates between Docker's messages and `Networks` and `Endpoints`, which do the work. With the
 * option `weir.span`, a network extends to all hosts of the cluster, or to the mesh.
 */
import {
  bodyObject,
  bodyString,
  type PluginBody,
  type PluginContext,
  type PluginDriver,
  pluginDriver,
  UserError,
} from '../../base/core/index.ts';
import { asksForMesh, isOfDocker, requireConditions, networkSpan } from '../../network/endpoint/index.ts';
import type {
  Endpoints,
  EndpointView,
  ExpectedNetworks,
  NetworkConditions,
  NetworkRequest,
  Networks,
} from '../../network/endpoint/index.ts';
import type { DockerdSettings } from '../../network/datapath/index.ts';
import { requireKnownDefaults } from '../bridge-defaults.ts';
import { checkEndpointOptions } from './options.ts';
import { parsePortRequests } from './port-request.ts';
import {
  readDockerId,
  parseEndpointRequest,
  parseJoinRequest,
  readDriverOptions,
  parseNetworkRequest,
} from './request.ts';
import { addressBits, ipFamily } from '../../base/core/index.ts';
import type { FamilyRouting, Joined } from '../../network/endpoint/index.ts';

/** The field with the gateway, by address family. */
const GATEWAY_FIELD = { 4: 'Gateway', 6: 'GatewayIPv6' } as const;

export interface NetworkDriverOptions extends PluginContext, NetworkConditions {
  networks: Networks;
  endpoints: Endpoints;
  /** Tracks whether the network that Docker is about to create is a mesh network, so that IPAM picks the right range. */
  expected?: ExpectedNetworks;
  /** Local: each host has its own networks. Global: swarm managers create networks and allocate their addresses. */
  scope?: 'local' | 'global';
  /** Whether a subnet is a pool of weir's IPAM driver. Default: every subnet is. */
  hasPool?: (subnet: string) => boolean;
  /**
   * Called before a container starts. Since Docker 28, its network namespace is complete then; earlier versions create it
   * later.
   */
  onStarting?: (endpointId: string) => void;
  /** Called before a container leaves a network. */
  onLeaving?: (endpointId: string) => void;
  /** Returns the settings of dockerd. Default: it has no defaults for networks. */
  dockerd?: () => DockerdSettings;
}

/** Returns all NetworkDriver calls. `pluginHandler` in base describes error responses. */
export function createNetworkDriver(options: NetworkDriverOptions): PluginDriver {
  const methods = Object.entries({ ...networkMethods(options), ...endpointMethods(options) });
  return pluginDriver(
    methods.map(([name, run]) => ({
      name: `NetworkDriver.${name}`,
      run,
      bodyless: name === 'GetCapabilities',
    })),
    options,
  );
}

/** Returns the response to GetCapabilities. `GwAllocChecker` makes Docker 28 and later call GwAllocCheck. */
export function driverCapabilities(scope: 'local' | 'global'): object {
  return { Scope: scope, ConnectivityScope: 'global', GwAllocChecker: true };
}

type Methods = Record<string, (body: PluginBody) => object | Promise<object>>;

function networkMethods(options: NetworkDriverOptions): Methods {
  const { networks, endpoints, scope = 'local', expected } = options;
  return {
    GetCapabilities: () => driverCapabilities(scope),
    // Since Docker 28, the only call with the options of a network that comes before the requests for its pools. weir
    // uses it only to learn whether the subnet must come from the mesh's range, and skips no gateway.
    GwAllocCheck: async (body) => {
      await expected?.add(asksForMesh(readDriverOptions(body)));
      return { SkipIPv4: false, SkipIPv6: false };
    },
    CreateNetwork: async (body) => {
      expected?.remove(asksForMesh(readDriverOptions(body)));
      await createNetwork(options, body);
      return {};
    },
    DeleteNetwork: async (body) => {
      await deleteNetwork(networks, endpoints, readDockerId(body, 'NetworkID'));
      return {};
    },
    // A swarm manager requests additional options of a network; weir has none.
    AllocateNetwork: (body) => (readDockerId(body, 'NetworkID'), { Options: {} }),
    FreeNetwork: (body) => (readDockerId(body, 'NetworkID'), {}),
    // Docker reports other nodes of a swarm, which weir does not need.
    DiscoverNew: () => ({}),
    DiscoverDelete: () => ({}),
  };
}

async function createNetwork(options: NetworkDriverOptions, body: PluginBody): Promise<void> {
  const { networks, scope = 'local', isClustered = false, log } = options;
  // Swarm networks replace overlay networks, not bridges, so the defaults for bridges do not apply to them.
  const dockerd = scope === 'local' ? options.dockerd?.() : undefined;
  if (dockerd !== undefined) requireKnownDefaults(dockerd);
  const request = parseNetworkRequest(body, dockerd);
  await requirePossible(request, options);
  const settings = { ...request, options: readDriverOptions(body) };
  networks.onRequest.emit(settings);
  // `isSpanned` means cluster-wide. A listener of `onSpanRequest` can refuse the network by rejecting its promise.
  if (request.options.isSpanned === true && scope === 'local')
    await Promise.all(networks.onSpanRequest.emit(settings));
  // all networks of the global scope belong to the swarm, and the hosts of the cluster connect them
  if (scope === 'global' && isClustered)
    request.options = { ...request.options, isSpanned: true, isOfSwarm: true };
  const network = await networks.create(request);
  for (const option of network.ignored ?? [])
    log.warn('network option has no effect', { network: network.id, option });
}

/**
 * Rejects with UserError if a network cannot have its options with this scope, host or IPAM driver.
 * @error IPAM_REQUIRED A cluster-wide network needs weir's IPAM driver, because another one would assign the same
 * addresses on each host. Create the network with `--ipam-driver weir`, or in Compose with `ipam: { driver: weir }`.
 */
async function requirePossible(request: NetworkRequest, options: NetworkDriverOptions): Promise<void> {
  const { scope = 'local', hasPool = () => true } = options;
  if (request.options.isMesh === true && scope === 'global')
    throw new UserError('OPTION_INVALID', 'weir.span=mesh: a network of Swarm cannot be a mesh network', {
      hint: 'leave the option out, or start the agent with --scope local',
    });
  // weir itself may create a cluster-wide network before the host is in a cluster (`createBeforeCluster`).
  const isBeforeCluster = request.pools.some((pool) => options.expected?.beforeCluster.has(pool));
  await requireConditions(request.options, isBeforeCluster ? { ...options, isClustered: true } : options);
  if (request.options.isSpanned === true && scope === 'local' && !request.pools.every(hasPool))
    throw new UserError(
      'IPAM_REQUIRED',
      `weir.span=${networkSpan(request.options)}: another IPAM driver would assign the same addresses on each host`,
      {
        hint: 'create the network with --ipam-driver weir',
      },
    );
}

function endpointMethods({ endpoints, log, onStarting, onLeaving }: NetworkDriverOptions): Methods {
  return {
    CreateEndpoint: async (body) => {
      const request = parseEndpointRequest(body);
      for (const option of checkEndpointOptions(bodyObject(body, 'Options')))
        log.warn('endpoint option has no effect', { endpoint: request.endpointId, option });
      const mac = await endpoints.create(request);
      // The response must not contain a field that the request has set, or Docker fails with "Cannot be modified".
      const hasMac = bodyString(bodyObject(body, 'Interface'), 'MacAddress') !== '';
      return { Interface: hasMac ? {} : { MacAddress: mac } };
    },
    DeleteEndpoint: async (body) => {
      await endpoints.remove(readDockerId(body, 'EndpointID'));
      return {};
    },
    // the last call before the container starts
    EndpointOperInfo: (body) => {
      const endpointId = readDockerId(body, 'EndpointID');
      onStarting?.(endpointId);
      return { Value: {} };
    },
    Join: async (body) => joinResponse(await endpoints.join(parseJoinRequest(body))),
    Leave: async (body) => {
      const endpointId = readDockerId(body, 'EndpointID');
      onLeaving?.(endpointId);
      await endpoints.leave(endpointId);
      return {};
    },
    ProgramExternalConnectivity: async (body) => {
      const [networkId, endpointId] = [readDockerId(body, 'NetworkID'), readDockerId(body, 'EndpointID')];
      await endpoints.publish({ networkId, endpointId, ports: parsePortRequests(body) });
      return {};
    },
    RevokeExternalConnectivity: async (body) => {
      await endpoints.unpublish(readDockerId(body, 'EndpointID'));
      return {};
    },
  };
}

/**
 * Removes a network of Docker with its remaining endpoints. It stays for the containers of other runtimes that use it.
 * Idempotent.
 */
export async function deleteNetwork(networks: Networks, endpoints: Endpoints, id: string): Promise<void> {
  const members = (): EndpointView[] => endpoints.list().filter((endpoint) => endpoint.networkId === id);
  for (const endpoint of members().filter(isOfDocker)) await endpoints.remove(endpoint.key);
  // weir becomes the owner of a network that still has endpoints, or that a feature keeps. It is then not removed
  // below.
  await networks.takeOver(id, members().length > 0);
  if (isOfDocker(networks.find(id) ?? {})) await networks.remove(id);
}

/** A static route. RouteType 0 has a next hop, 1 is on-link. */
interface StaticRoute {
  Destination: string;
  RouteType: 0 | 1;
  NextHop: string;
}

export interface JoinResponse {
  InterfaceName: { SrcName: string; DstPrefix: string };
  Gateway?: string;
  GatewayIPv6?: string;
  StaticRoutes: StaticRoute[];
  DisableGatewayService: true;
}

/** Creates the response to a Join call. */
export function joinResponse({ attachment, routing }: Joined): JoinResponse {
  const gateways = routing.flatMap(({ gateway }) => gateway ?? []);
  return {
    InterfaceName: { SrcName: attachment.containerInterface, DstPrefix: 'eth' },
    ...Object.fromEntries(gateways.map((gateway) => [GATEWAY_FIELD[ipFamily(gateway)], gateway])),
    StaticRoutes: routing.flatMap(staticRoutes),
    // otherwise Docker connects a container without a gateway to its bridge docker_gwbridge
    DisableGatewayService: true,
  };
}

/**
 * Returns the routes of one address family. The route to the gateway comes first, because dockerd rejects a route whose
 * next hop is not reachable.
 */
function staticRoutes({ gateway, needsGatewayRoute, routes, mesh }: FamilyRouting): StaticRoute[] {
  // `hop` is the on-link route to the gateway. `mesh` has the routes to other clusters.
  const hop =
    gateway !== undefined && needsGatewayRoute ? [`${gateway}/${addressBits(ipFamily(gateway))}`] : [];
  const [onLink, viaGateway] =
    routes.gateway === undefined ? [routes.destinations, []] : [[], routes.destinations];
  return [
    ...[...hop, ...onLink].map((Destination) => ({ Destination, RouteType: 1 as const, NextHop: '' })),
    ...viaGateway.map((Destination) => ({
      Destination,
      RouteType: 0 as const,
      NextHop: routes.gateway ?? '',
    })),
    ...(mesh?.destinations.map((Destination) => ({
      Destination,
      RouteType: 0 as const,
      NextHop: mesh.gateway,
    })) ?? []),
  ];
}
