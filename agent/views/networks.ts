/** Lists, creates and deletes the networks of all runtimes, and installs their CNI configurations. */
import {
  type api,
  describeError,
  HostError,
  KeyedLock,
  UserError,
  WeirError,
} from '../../base/core/index.ts';
import type { Cluster } from '../../cluster/index.ts';
import type { Installer } from '../../features/cni/index.ts';
import { type Datapath, usableMtu } from '../../network/datapath/index.ts';
import {
  asksForSpan,
  DOCKER_RUNTIME,
  isOfDocker,
  requestedSpec,
  spanOf,
} from '../../network/endpoint/index.ts';
import type {
  Endpoints,
  Network,
  Networks,
  NetworkSpecs,
  OwnNetworks,
} from '../../network/endpoint/index.ts';
import { type ClusterContainers, type ConfiguredContainers, hostsUsing } from '../../features/span/index.ts';
import type { CniCalls } from '../api/cni.ts';
import type { NetworkCalls } from '../api/networks.ts';
import { driverName } from '../sandbox/plan.ts';

interface ViewSources {
  networks: Networks;
  endpoints: Endpoints;
  datapath: Datapath;
}

interface Sources extends ViewSources {
  ownNetworks: OwnNetworks;
  cniInstaller: Installer;
  networkSpecs: NetworkSpecs;
  networkUsers: ConfiguredContainers;
  cluster: Cluster | undefined;
  containers: ClusterContainers | undefined;
}

export function networkView({ endpoints, datapath }: ViewSources, network: Network): api.Network {
  return {
    id: network.id,
    name: network.name ?? '',
    runtime: network.runtime ?? DOCKER_RUNTIME,
    subnets: network.pools,
    gateways: [network.gateway4, network.gateway6].filter((gateway) => gateway !== undefined),
    isolation: network.isClosed === true ? 'container' : network.isolation,
    span: spanOf(network),
    internal: network.internal,
    mtu: network.mtu ?? usableMtu(datapath.hosts.mtuOf(network), network.pools),
    endpoints: endpoints.list().filter((endpoint) => endpoint.networkId === network.id).length,
    ignoredOptions: network.ignored ?? [],
  };
}

export function networkCalls(parts: Sources): NetworkCalls & CniCalls {
  const changes = new KeyedLock();
  const change = <T>(work: () => Promise<T>): Promise<T> =>
    changes.run('', () => learnNames(parts).then(work));
  return {
    createNetwork: (request) => change(() => create(parts, request)),
    deleteNetwork: (text) => change(() => remove(parts, text)),
    installCni: (request) => change(() => parts.cniInstaller.install(request)),
  };
}

/** Docker does not send the name of a new network. One that it does not return now stays without a name. */
async function learnNames({ networks, networkSpecs, endpoints }: Sources): Promise<void> {
  for (const { id } of networks.list().filter(({ name }) => name === undefined)) {
    const spec = await networkSpecs.read(id).catch(() => undefined);
    if (spec !== undefined) await endpoints.setNetworkName(id, spec.Name);
  }
}

/** Docker gets a network that spans the cluster, as it gets those of other hosts. */
async function create(parts: Sources, request: api.NetworkSpec): Promise<api.Network> {
  const { ownNetworks, networkSpecs, networks, endpoints } = parts;
  const spec = requestedSpec(request, driverName());
  if (!asksForSpan(spec.Options)) return networkView(parts, await ownNetworks.create(spec));
  await ownNetworks.check(spec);
  const id = await explained(`create network ${spec.Name}`, networkSpecs.create(spec));
  await endpoints.setNetworkName(id, spec.Name);
  return networkView(parts, networks.get(id));
}

async function remove(parts: Sources, text: string): Promise<api.Network> {
  const { ownNetworks, networkSpecs } = parts;
  const network = find(parts, text);
  const view = networkView(parts, network);
  ownNetworks.requireUnused(network.id);
  if (isOfDocker(network)) requireNoStopped(parts, view);
  if (network.isSpanned === true) await requireUnusedElsewhere(parts, view.name);
  await explained(`delete network ${text}`, networkSpecs.remove(network.id));
  return view;
}

/** Accepts an ID as `weir network list` shows it, but no shorter one: that may be a mistyped name. */
function find({ ownNetworks, networks }: Sources, text: string): Network {
  const found =
    ownNetworks.named(text) ?? networks.list().find(({ id }) => text.length >= 12 && id.startsWith(text));
  if (found !== undefined) return found;
  throw new UserError('NETWORK_NOT_FOUND', `weir has no network ${JSON.stringify(text)}`, {
    hint: 'weir network list shows all',
  });
}

/** Docker would remove the network, and its stopped containers could not start again. */
function requireNoStopped({ networkUsers }: Sources, { id, name }: api.Network): void {
  const used = networkUsers.networks();
  if (used?.has(id) === true || used?.has(name) === true)
    throw new UserError('NETWORK_IN_USE', `network ${name} has stopped containers of Docker`, {
      hint: `remove them first: docker ps -a --filter network=${name}`,
    });
}

async function requireUnusedElsewhere({ cluster, containers }: Sources, name: string): Promise<void> {
  if (cluster === undefined || containers === undefined) return;
  const hosts = await hostsUsing({ claims: cluster.claims, containers }, name);
  if (hosts.length > 0)
    throw new UserError('NETWORK_IN_USE', `network ${name} has containers on ${hosts.join(', ')}`, {
      hint: 'remove them first, also stopped ones',
    });
}

/** Turns the errors of Docker's client into those of the API. */
async function explained<T>(action: string, call: Promise<T>): Promise<T> {
  try {
    return await call;
  } catch (error) {
    if (error instanceof WeirError || !(error instanceof Error)) throw error;
    const reason = describeError(error).trim();
    if ('statusCode' in error)
      throw new UserError('DOCKER_REFUSED', `${action} in Docker: ${reason.replace(/^\(HTTP.*? - /, '')}`);
    if (!('syscall' in error && error.syscall === 'connect')) throw error;
    throw new HostError('DOCKER_UNREACHABLE', `${action} in Docker: ${reason}`, {
      hint: 'start Docker first',
    });
  }
}
