/**
 * Finds the entries of `weir.egress-deny` that name a service, and yet leave it open. Rules see a connection to a service
 * only after its translation, as one to the backend. So `db:5432` denies nothing if the service `db` leads to an external
 * server, to containers with other names, or to another port. Nor does the service's address.
 *
 * A trace decides whether a backend is open: it goes there from a client that may reach everything but the entries.
 * The hint says to add the open backends. The entry for the service then stays, and later backends are checked too.
 */
import { tryAddress, UserError } from '../../base/core/index.ts';
import { CLUSTER_LABEL, labelledCluster, networkLabel } from '../../base/identity/index.ts';
import type { DockerClient, LabelledContainer } from '../../driver/index.ts';
import type { PolicyLabels } from '../../network/endpoint/index.ts';
import { type LabelledPort, parseLabels, type ServiceView } from '../../network/service/index.ts';
import {
  compile,
  DENY_KEY,
  DENY_LABEL,
  labelValues,
  PROJECT_LABEL,
  type Rule,
  splitItem,
  splitItems,
  STACK_LABEL,
  trace,
  validItem,
} from '../../policy/index.ts';
import {
  type Backend,
  backendsOf,
  type BackendSources,
  containersOn,
  hasName,
  type Peer,
  peerText,
} from './service-backends.ts';

export interface ServiceSources extends BackendSources {
  services: { list(): ServiceView[] };
  policyLabels: PolicyLabels;
}

interface Client {
  denials: string;
  networks: string[];
  /** The label of its Swarm stack, if it has one. Its entries can leave the stack's name out. */
  stack: string[];
}

interface Entry {
  text: string;
  /** The name or address in its peer. */
  name: string;
  /** The clusters or Compose projects to which it is limited, as `us` in `api@us`. */
  places: string[];
  /** Its port or range of ports, as it is written. */
  ports: string | undefined;
  protocol: string | undefined;
}

/** An entry that names a port of a service. */
interface Mention {
  entry: Entry;
  service: ServiceView;
  client: Client;
  /** The backends that the entry means. */
  backends: Backend[];
}

type Protocol = Parameters<typeof trace>[1]['dports'][number]['protocol'];

const ALLOW_ALL: Rule = { labels: [], endpointSelector: {}, egress: [{ toEntities: ['all'] }] };
/** The number of backends that a hint names. Further ones are only counted. */
const MAX_NAMED = 10;
const DOCKER_MS = 20_000;

/**
 * Rejects with UserError POLICY_LABEL_INVALID if the entries of `--deny` have such an entry. For a service without running
 * backends, the entry must name its stopped ones: the service could otherwise be open as soon as one starts.
 */
export async function checkDeniedServices(
  sources: ServiceSources & { docker: Pick<DockerClient, 'containers'> },
  denials: string,
  network: string,
): Promise<void> {
  const mentions = findMentions(sources, sources.services.list(), {
    denials,
    networks: [network],
    stack: [],
  });
  const open = findOpenService(sources, mentions) ?? (await findEmptyService(sources.docker, mentions));
  if (open !== undefined)
    throw new UserError('POLICY_LABEL_INVALID', `--deny ${open.problem}`, { hint: open.hint });
}

/** Returns a warning for `weir status` about the first container whose label has such an entry. */
export function deniedServiceWarning(sources: ServiceSources): string | undefined {
  let services: ServiceView[] | undefined;
  const endpoints = sources.endpoints.list();
  for (const { containerName, labels } of endpoints) {
    const [denials] = labelValues(labels, DENY_LABEL);
    if (denials === undefined) continue;
    const stack = labels.filter((label) => label.startsWith(`${STACK_LABEL}=`));
    const networks = endpoints.flatMap((each) => (each.containerName === containerName ? each.network : []));
    services ??= sources.services.list();
    const open = findOpenService(sources, findMentions(sources, services, { denials, networks, stack }));
    if (open !== undefined) return `label ${DENY_KEY} of ${containerName}: ${open.problem} (${open.hint})`;
  }
  return undefined;
}

interface Finding {
  problem: string;
  hint: string;
}

function findOpenService(sources: ServiceSources, mentions: readonly Mention[]): Finding | undefined {
  const open = mentions.map((mention) => ({ ...mention, missing: missingEntries(sources, mention) }));
  const first = open.find(({ missing }) => missing.length > 0);
  if (first === undefined) return undefined;
  // A service has a view for each port, and a backend for each address.
  const all = [...new Set(open.flatMap(({ entry, missing }) => (entry === first.entry ? missing : [])))];
  const more =
    all.length > MAX_NAMED ? ` and ${all.length - MAX_NAMED} more, or a label that they share` : '';
  return {
    problem: `${JSON.stringify(first.entry.text)} does not deny the service ${first.service.name}, because rules apply to its backends`,
    hint: `add ${all.slice(0, MAX_NAMED).join(', ')}${more}`,
  };
}

async function findEmptyService(
  docker: Pick<DockerClient, 'containers'>,
  mentions: readonly Mention[],
): Promise<Finding | undefined> {
  const unchecked = mentions.filter(({ service }) => isEmpty(service));
  if (unchecked.length === 0) return undefined;
  const containers = await docker.containers(undefined, AbortSignal.timeout(DOCKER_MS)).catch(() => []);
  const empty = unchecked.find((mention) => !namesStoppedBackends(mention, containers));
  return (
    empty && {
      problem: `${JSON.stringify(empty.entry.text)} cannot be checked: rules apply to backends, and the service ${empty.service.name} has none now`,
      hint: 'start one first, or write a label of the backends instead, such as com.docker.compose.service=NAME',
    }
  );
}

/** Whether the entry denies the containers that will back the service when they start, as `db` does for a Compose service. */
function namesStoppedBackends(
  { entry, service }: Mention,
  containers: readonly LabelledContainer[],
): boolean {
  const isNamed = ({ name, labels }: LabelledContainer): boolean =>
    [name, labels['com.docker.compose.service']].includes(entry.name);
  const [first, last] = rangeOf(entry);
  const covered = containers.flatMap((container) =>
    declaredPorts(container)
      .filter(({ name, port }) => name === service.name && port === service.port)
      .map(({ targetPort }) => isNamed(container) && first <= targetPort && targetPort <= last),
  );
  // The port of the backends is not known if `weir service create` has made the service.
  return covered.length > 0 ? covered.every(Boolean) : entry.ports === undefined && containers.some(isNamed);
}

function declaredPorts({ labels }: LabelledContainer): LabelledPort[] {
  try {
    return parseLabels(labels);
  } catch {
    return []; // Such a container does not start.
  }
}

function isEmpty({ backends, peers = [] }: ServiceView): boolean {
  return backends.length + peers.length === 0;
}

function findMentions(sources: ServiceSources, services: readonly ServiceView[], client: Client): Mention[] {
  const { context } = sources.datapath.enforcement;
  const entries = splitItems(client.denials).flatMap((text) => (validItem(text) ? parseEntry(text) : []));
  const groups = client.networks.map((network) => context.groupOf(network));
  return services.flatMap((service) => {
    // The name of a service resolves on all networks of its group.
    const isVisible = groups.includes(context.groupOf(service.network));
    const names = [...(isVisible ? [service.name] : []), ...service.addresses];
    return entries
      .filter((entry) => names.includes(entry.name) && hasProtocol(entry, service))
      .flatMap((entry) => mentionOf(sources, { entry, service, client }) ?? []);
  });
}

/** Returns undefined if the entry is for other ports, or for a container that only has the name of the service. */
function mentionOf(sources: ServiceSources, found: Omit<Mention, 'backends'>): Mention | undefined {
  const { entry, service, client } = found;
  const ownCluster = sources.datapath.enforcement.context.cluster?.();
  const isInPlace = ({ labels }: Peer): boolean =>
    entry.places.every(
      (place) =>
        place.toLowerCase() === (labelledCluster(labels) ?? ownCluster) ||
        labelValues(labels, PROJECT_LABEL).includes(place),
    );
  const isNamed = (peer: Peer): boolean => isInPlace(peer) && hasName(peer, entry.name);
  const all = backendsOf(sources, service).filter(isInPlace);
  if (!all.some(isNamed) && containersOn(sources, client.networks).some(isNamed)) return undefined;
  // Rules need the backend's port, so users write that one too.
  const [first, last] = rangeOf(entry);
  const hasPort = (port: number): boolean => port === 0 || (first <= port && port <= last);
  const backends = all.filter(({ port }) => hasPort(service.port) || hasPort(port));
  return backends.length > 0 || hasPort(service.port) ? { ...found, backends } : undefined;
}

/** Splits a valid entry. A single address gets its usual form. */
function parseEntry(text: string): Entry {
  const { peer, port: ports, protocol } = splitItem(text);
  const parts = peer.split('+');
  const [name = '', place = '*'] = parts.pop()?.split('@') ?? [];
  return {
    text,
    name: tryAddress(name.replace(/^\[|\]|\/(32|128)\]?$/g, '')) ?? name,
    places: [place, ...labelValues(parts, CLUSTER_LABEL)].filter((each) => each !== '*'),
    ports,
    protocol: protocol?.toLowerCase(),
  };
}

function rangeOf({ ports = '1-65535' }: Entry): [first: number, last: number] {
  const [first = 0, last = first] = ports.split('-').map(Number);
  return [first, last];
}

function hasProtocol({ protocol }: Entry, service: ServiceView): boolean {
  return protocol === undefined || [protocol, 'any'].includes(service.protocol);
}

/** Returns an entry for each backend that the client still reaches. */
function missingEntries(sources: ServiceSources, { entry, service, client, backends }: Mention): string[] {
  const source = [`${DENY_LABEL}=${client.denials}`, ...client.stack, ...client.networks.map(networkLabel)];
  const denying = sources.policyLabels.rulesOf(source).filter(({ egressDeny }) => egressDeny !== undefined);
  const policy = compile([ALLOW_ALL, ...denying]);
  const protocol = service.protocol === 'any' ? (entry.protocol ?? 'tcp') : service.protocol;
  // An entry without a protocol covers only TCP and UDP.
  const suffix = protocol === 'sctp' ? '/sctp' : '';
  return backends.flatMap((backend) => {
    const dports = [
      { port: backend.port || rangeOf(entry)[0], protocol: protocol.toUpperCase() as Protocol },
    ];
    const query = { source, destination: backend.labels, dports, side: 'egress' } as const;
    if (trace(policy, query, sources.datapath.enforcement.context).verdict === 'denied') return [];
    const ports = backend.port || entry.ports;
    return `${peerText(backend, client.networks)}${ports === undefined ? '' : `:${ports}`}${suffix}`;
  });
}
