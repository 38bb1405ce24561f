/**
 * Derives two things from the services. One is their DNS names, which the datapath answers: `web` and `web.weir` for a
 * service `web`. The other is a "view" of each port, with its backends and their states, for `weir service list` and
 * `weir status`.
 */
import type { BackendState, BackendStates } from './backend-states.ts';
import type { Member, Network, Networks, ServiceName } from './contract.ts';
import type { KnownService } from './known-services.ts';
import type { PeerBackend } from './peer-ports.ts';
import { peersInUse, type ServicePort } from './service-port.ts';
import { parseLabels } from './sources/labels.ts';
import type { DeclaredBackend, Origin } from './sources/source.ts';

/**
 * Each service also has the name NAME.weir. Docker answers the plain NAME itself if a container has that name or alias,
 * but NAME.weir still leads to the service.
 */
const DOMAIN = 'weir';

export interface BackendView {
  address: string;
  port: number;
  weight: number;
  /** The state. `draining` means that it has the weight 0, and that its open connections continue. */
  state: BackendState | 'draining';
  /** The container. It is missing for fixed backends. */
  member?: Member;
}

export interface ServiceView extends Pick<ServicePort, 'port' | 'protocol' | 'affinitySeconds'> {
  /** The port's number in the datapath, or 0 if the datapath does not have it. */
  id: number;
  name: string;
  networkId: string;
  /** Name of the network. */
  network: string;
  addresses: readonly string[];
  hostPorts: readonly number[];
  /** Published ports on single addresses; missing if there are none. */
  floating?: readonly { address: string; port: number }[];
  /** Names that lead to the service. */
  names: string[];
  /** The sources that declare the port. It is empty if nothing declares it now. */
  origins: readonly Origin[];
  backends: BackendView[];
  /** Backends of other clusters; missing if there are none. */
  peers?: (PeerBackend & { isUsed: boolean })[];
  /** The other cluster that has created the service, unless this one has declared it. */
  cluster?: string;
}

/** Returns the names of all services. If a network group has two services with a name, it leads to the older one. */
export function serviceNames(services: readonly KnownService[], networks: Networks): ServiceName[] {
  const names = new Map<string, ServiceName>();
  const ofPeers: ServiceName[] = [];
  for (const { networkId, name: service, addresses, cluster } of services) {
    const group = networks.find(networkId)?.group;
    if (group === undefined || addresses.length === 0) continue;
    if (cluster !== undefined) {
      ofPeers.push({ name: `${service}.${DOMAIN}`, group, addresses, isOfPeer: true });
      continue;
    }
    for (const name of [`${service}.${DOMAIN}`, service]) {
      const key = `${group} ${name}`;
      if (!names.has(key)) names.set(key, { name, group, addresses });
    }
  }
  return [...names.values(), ...ofPeers];
}

export function serviceView(
  found: {
    id: number;
    service: KnownService;
    port: ServicePort;
    network: Network | undefined;
    /** All containers of the network. */
    members: readonly Member[];
  },
  states: Pick<BackendStates, 'get'>,
): ServiceView {
  const { id, service, port, network, members } = found;
  const { name, networkId, addresses, cluster } = service;
  const used = new Set(peersInUse(port, states));
  // The plain name does not lead to the service if only another cluster declares it, or if Docker resolves it first.
  const isHidden = cluster !== undefined || members.some((member) => isKnownToDocker(member, name));
  return {
    id,
    name,
    networkId,
    addresses,
    network: network?.name ?? networkId.slice(0, 12),
    port: port.port,
    protocol: port.protocol,
    affinitySeconds: port.affinitySeconds,
    hostPorts: port.publish,
    names: addresses.length === 0 ? [] : [`${name}.${DOMAIN}`, ...(isHidden ? [] : [name])],
    origins: port.origins,
    ...(port.peers && { peers: port.peers.map((peer) => ({ ...peer, isUsed: used.has(peer) })) }),
    ...(cluster !== undefined && { cluster }),
    backends: inOrder(port.backends).flatMap(({ addresses, port: target, weight, stateKey, member }) =>
      addresses.map((address) => ({
        address,
        port: target,
        weight,
        state: weight === 0 ? ('draining' as const) : states.get(stateKey),
        ...(member && { member }),
      })),
    ),
  };
}

/** Sorts containers by name, with "web_2" before "web_10". Other backends follow in their order. */
function inOrder(backends: readonly DeclaredBackend[]): DeclaredBackend[] {
  return backends.toSorted((a, b) => {
    if (a.member === undefined || b.member === undefined)
      return Number(a.member === undefined) - Number(b.member === undefined);
    return a.member.containerName.localeCompare(b.member.containerName, 'en', { numeric: true });
  });
}

/**
 * Whether Docker's DNS server already resolves the name to this container. It resolves container names, and Compose
 * gives replicas the name of their service as an alias.
 */
function isKnownToDocker({ containerName, labels }: Member, name: string): boolean {
  return containerName === name || labels['com.docker.compose.service'] === name;
}

/**
 * Returns the services that the labels of these containers declare. It is for containers of other hosts, so the views
 * have no virtual addresses and no DNS names, which only a host's own registry assigns.
 */
export function viewsOfLabels(
  network: string,
  containers: Iterable<{ member: Member; state: BackendState }>,
): ServiceView[] {
  const views = new Map<string, ServiceView>();
  for (const { member, state } of containers)
    for (const { name, port, protocol, targetPort } of parseLabels(member.labels)) {
      const key = `${name}:${port}/${protocol}`;
      const backend = { address: member.addresses[0] ?? '', port: targetPort, weight: 1, state, member };
      views.set(key, {
        id: 0,
        networkId: '',
        network,
        name,
        port,
        protocol,
        addresses: [],
        names: [],
        hostPorts: [],
        affinitySeconds: 0,
        origins: ['labels'],
        backends: [...(views.get(key)?.backends ?? []), backend],
      });
    }
  return [...views.values()];
}
