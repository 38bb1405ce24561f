/**
 * Finds the entries of `weir.egress-deny` that name a service, and yet leave it open. Rules see a connection to a service
 * only after its translation, as one to the backend. So `db:5432` denies nothing if the service `db` leads to an external
 * server, to containers with other names, or to another port. Nor does the service's address.
 *
 * A trace decides whether a backend is open: it goes there from a client that may reach everything but the entries.
 * Backends in other clusters count also while they stand by, since the service can fail over to them at any time.
 */
import { parseCidr, tryAddress, UserError } from '../../base/core/index.ts';
import { CLUSTER_LABEL, labelledCluster, NAME_LABEL, networkLabel } from '../../base/identity/index.ts';
import type { Datapath } from '../../network/datapath/index.ts';
import type { EndpointView, PolicyLabels } from '../../network/endpoint/index.ts';
import type { ServiceView } from '../../network/service/index.ts';
import {
  compile,
  DENY_KEY,
  DENY_LABEL,
  PROJECT_LABEL,
  type Rule,
  SERVICE_LABELS,
  splitItem,
  splitItems,
  STACK_LABEL,
  trace,
  validItem,
} from '../../policy/index.ts';
import type { ClusterContainers } from '../multi-host/index.ts';
import type { MeshTraceSources } from '../trace/index.ts';

export interface ServiceSources {
  services: { list(): ServiceView[] };
  endpoints: { list(): readonly EndpointView[] };
  /** Undefined on a single host. */
  containers: Pick<ClusterContainers, 'others'> | undefined;
  mesh: MeshTraceSources['mesh'];
  datapath: Pick<Datapath, 'enforcement' | 'ipcache'>;
  policyLabels: PolicyLabels;
}

interface Client {
  denials: string;
  network: string;
  /** The label of its Swarm stack, if it has one. Its entries can leave the stack's name out. */
  stack: string[];
}

/** What is at the address of a backend. */
interface Peer {
  /** What an entry should call it. */
  name: string;
  labels: readonly string[];
}

interface Backend extends Peer {
  port: number;
}

type Port = Parameters<typeof trace>[1]['dports'][number];

const ALLOW_ALL: Rule = { labels: [], endpointSelector: {}, egress: [{ toEntities: ['all'] }] };

/** Throws UserError POLICY_LABEL_INVALID if the entries of `--deny` have such an entry. */
export function checkDeniedServices(sources: ServiceSources, denials: string, network: string): void {
  if (denials === 'none') return;
  const open = findOpenService(sources, sources.services.list(), { denials, network, stack: [] });
  if (open !== undefined)
    throw new UserError('POLICY_LABEL_INVALID', `--deny ${open.problem}`, { hint: open.hint });
}

/** Returns a warning for `weir status` about the first container whose label has such an entry. */
export function deniedServiceWarning(sources: ServiceSources): string | undefined {
  let services: ServiceView[] | undefined;
  for (const { containerName, network, labels } of sources.endpoints.list()) {
    const denials = valueOf(labels, DENY_LABEL);
    if (denials === undefined) continue;
    const stack = labels.filter((label) => label.startsWith(`${STACK_LABEL}=`));
    const open = findOpenService(sources, (services ??= sources.services.list()), {
      denials,
      network,
      stack,
    });
    if (open !== undefined) return `label ${DENY_KEY} of ${containerName}: ${open.problem} (${open.hint})`;
  }
  return undefined;
}

function findOpenService(
  sources: ServiceSources,
  services: readonly ServiceView[],
  client: Client,
): { problem: string; hint: string } | undefined {
  const { context } = sources.datapath.enforcement;
  const entries = splitItems(client.denials).flatMap((entry) => {
    if (validItem(entry) === undefined) return [];
    const [peer = '', place = '*'] = peerOf(entry).split('@');
    return { entry, peer, place };
  });
  for (const service of services) {
    // A network that is not known yet, as at the first `weir run`, may come to lie in the group of any service.
    const network = context.groupOf(client.network) === 0 ? service.network : client.network;
    // The name of a service resolves on all networks of its group.
    const isVisible = context.groupOf(service.network) === context.groupOf(network);
    const names = [...(isVisible ? [service.name] : []), ...service.addresses];
    for (const { entry, place } of entries.filter(({ peer }) => names.includes(peer))) {
      const port = portMeantBy(entry, service);
      const backends = backendsIn(sources, service, place);
      const open = port && findOpenBackend(sources, { ...client, network }, backends, port);
      if (open !== undefined)
        return {
          problem: `${JSON.stringify(entry)} does not deny the service ${service.name}, because rules apply to its backends`,
          hint: `write ${open}`,
        };
    }
  }
  return undefined;
}

/** Returns the peer of an entry. A single address is returned in its usual form. */
function peerOf(entry: string): string {
  const { peer } = splitItem(entry);
  return tryAddress(peer.replace(/^\[|\]|\/(32|128)\]?$/g, '')) ?? peer;
}

/** Returns the port of the service that an entry has, if it has one. A service of Swarm has all ports. */
function portMeantBy(entry: string, { port, protocol }: ServiceView): Port | undefined {
  const { port: range = '1-65535', protocol: written = protocol.replace('any', 'tcp') } = splitItem(entry);
  const [first = 0, last = first] = range.split('-').map(Number);
  const meant = { port, protocol: written.toUpperCase() as Port['protocol'] };
  if (protocol === 'any') return { ...meant, port: first };
  return written.toLowerCase() === protocol && first <= port && port <= last ? meant : undefined;
}

/** Returns the backends of a service in a cluster or Compose project, or all for `*`. `place` follows an entry's `@`. */
function backendsIn(
  sources: ServiceSources,
  { backends, peers = [] }: ServiceView,
  place: string,
): Backend[] {
  const own = backends.map(({ address, port }) => ({ ...peerAt(sources, address), port }));
  const others = peers.map(({ address, port, cluster, container }) => {
    const labels = sources.mesh.current?.view.containers.get(address)?.labels;
    const peer = containerPeer({ name: container, labels: labels ?? [`${CLUSTER_LABEL}=${cluster}`] });
    return { ...peer, name: `${peer.name}@${cluster}`, port };
  });
  const ownCluster = sources.datapath.enforcement.context.cluster?.();
  return [...own, ...others].filter(
    ({ labels }) =>
      ['*', labelledCluster(labels) ?? ownCluster].includes(place.toLowerCase()) ||
      valueOf(labels, PROJECT_LABEL) === place,
  );
}

/** Returns the entry for the first backend that the client still reaches through this port of the service. */
function findOpenBackend(
  sources: ServiceSources,
  { denials, network, stack }: Client,
  backends: readonly Backend[],
  meant: Port,
): string | undefined {
  const source = [`${DENY_LABEL}=${denials}`, ...stack, networkLabel(network)];
  const denying = sources.policyLabels.rulesOf(source).filter(({ egressDeny }) => egressDeny !== undefined);
  const policy = compile([ALLOW_ALL, ...denying]);
  for (const { name, labels, port } of backends) {
    const keepsPort = port === 0; // as a service of Swarm does
    const dports = [keepsPort ? meant : { ...meant, port }];
    const query = { source, destination: labels, dports, side: 'egress' } as const;
    if (trace(policy, query, sources.datapath.enforcement.context).verdict !== 'denied')
      return keepsPort ? `${name} in place of the address` : `${name}:${port}`;
  }
  return undefined;
}

/** A rule for an address matches neither a container nor this host, so these get their own names and labels. */
function peerAt({ endpoints, containers, datapath }: ServiceSources, address: string): Peer {
  const own = endpoints.list().find(({ ipv4, ipv6 }) => address === ipv4 || address === ipv6);
  if (own !== undefined) return containerPeer({ name: own.containerName, labels: own.labels });
  for (const [key, other] of containers?.others ?? [])
    if (key.endsWith(`/${address}`)) return containerPeer(other);
  const { host, floating, nodes } = datapath.ipcache.sources;
  if ([...host, ...floating].includes(address)) return { name: 'host', labels: ['reserved:host'] };
  const ofNode = nodes.some((node) => node.address === address) ? ['reserved:remote-node'] : [];
  return { name: address.replace(/.*:.*/, '[$&]'), labels: [...ofNode, `cidr:${parseCidr(address).text}`] };
}

/**
 * Prefers the name of a container's service, which lasts longer than its own. The identity has the container's name only
 * once a rule uses it, so it is added.
 */
function containerPeer({ name, labels }: Peer): Peer {
  const [service = name] = SERVICE_LABELS.flatMap((key) => valueOf(labels, key) ?? []);
  return { name: service, labels: [...labels, `${NAME_LABEL}=${name}`] };
}

function valueOf(labels: readonly string[], key: string): string | undefined {
  return labels.find((label) => label.startsWith(`${key}=`))?.slice(key.length + 1);
}
