/** Suggests rules that allow exactly the observed connections. */
import { familyOf } from '../../base/index.ts';
import type { api } from '../../base/index.ts';
import type { Endpoint } from '../../datapath/index.ts';
import { NAME_LABEL, NETWORK_LABEL, RESERVED } from '../../identity/index.ts';
import type { ConnectionEnds, FlowEvent, SeenConnection } from '../../observe/index.ts';
import { ruleOfTexts } from '../../policy/index.ts';
import type { LearnedName } from '../dns/learned-names.ts';

const SERVICE_LABELS = [
  'container:com.docker.compose.service',
  'container:com.docker.swarm.service.name',
] as const;
const NETWORK = `${NETWORK_LABEL}=`;
const DNS_PORT = 53;
const SUFFIX: Record<number, string> = { 17: '/udp', 132: '/sctp' };

interface Named {
  name: string;
  isService: boolean;
}

export interface EndNames {
  endpoints: () => readonly Endpoint[];
  /** Returns a container of another host. */
  remote: (address: string) => { name: string; labels: readonly string[] } | undefined;
  /** Returns the DNS name that has resolved to an address. */
  nameOf: (address: string) => string | undefined;
}

function namedBy(containerName: string, labels: readonly string[]): Named {
  for (const key of SERVICE_LABELS) {
    const label = labels.find((each) => each.startsWith(`${key}=`));
    if (label !== undefined) return { name: label.slice(key.length + 1), isService: true };
  }
  return { name: containerName, isService: false };
}

function bracketed(address: string): string {
  return familyOf(address) === 6 ? `[${address}]` : address;
}

/** Returns the container that has an address, on this host or another one. */
function containerAt({ endpoints, remote }: EndNames, address: string): Named | undefined {
  const local = endpoints().find(({ addresses }) => addresses.includes(address))?.owner;
  if (local !== undefined) return namedBy(local.containerName, local.labels);
  const found = remote(address);
  return found && namedBy(found.name, found.labels);
}

/** Returns the names of both ends of a connection; undefined if a container is not known yet. */
export function endsOf(
  names: EndNames,
  event: FlowEvent,
  direction: SeenConnection['direction'],
): ConnectionEnds | undefined {
  const [number, address, identity] =
    direction === 'egress'
      ? [event.sourceEndpoint, event.destination, event.destinationIdentity]
      : [event.destinationEndpoint, event.source, event.sourceIdentity];
  const subject = names.endpoints().find(({ endpointId }) => endpointId === number)?.owner;
  if (subject === undefined || subject.containerName === '') return undefined;
  const outside = direction === 'egress' ? (names.nameOf(address) ?? bracketed(address)) : 'world';
  const peer = identity === RESERVED.host ? 'host' : (peerText(containerAt(names, address)) ?? outside);
  const { name, isService } = namedBy(subject.containerName, subject.labels);
  const networks = subject.labels.flatMap((label) =>
    label.startsWith(NETWORK) ? label.slice(NETWORK.length) : [],
  );
  return {
    subject: name,
    isService,
    networks,
    peer,
    ...(peer === names.nameOf(address) && { resolved: { container: subject.containerId, address } }),
  };
}

/** Returns a label for a name that would be read as an entity, an address or a DNS name. */
function peerText(named: Named | undefined): string | undefined {
  if (named === undefined || !/\.|^(\d+|world|host|cluster|all|none)$/.test(named.name)) return named?.name;
  return `${named.isService ? SERVICE_LABELS[0] : NAME_LABEL}=${named.name}`;
}

/** Returns a connection for each name that its container has resolved to the address: sites often share one. */
export function withAllNames(
  seen: readonly SeenConnection[],
  learned: readonly Omit<LearnedName, 'expires'>[],
): SeenConnection[] {
  const names = new Map<string, Set<string>>();
  for (const { container, address, name } of learned.filter((each) =>
    /^[-\w]+(\.[-\w]+)+$/.test(each.name),
  )) {
    const key = `${container} ${address}`;
    names.set(key, (names.get(key) ?? new Set<string>()).add(name));
  }
  return seen.flatMap((each) => {
    const found = each.resolved && names.get(`${each.resolved.container} ${each.resolved.address}`);
    return [...(found ?? [each.peer])].map((peer) => ({ ...each, peer }));
  });
}

/** Returns the items for the label of one direction. A name in a label allows the DNS queries that it needs. */
function itemsOf(connections: readonly SeenConnection[]): string[] {
  const isName = ({ peer }: SeenConnection): boolean =>
    /[a-z]/i.test(peer) && peer.includes('.') && !peer.includes('=');
  const needed = connections.some(isName) ? connections.filter(({ port }) => port !== DNS_PORT) : connections;
  const items = needed.map(({ peer, port, protocol }) => `${peer}:${port}${SUFFIX[protocol] ?? ''}`);
  return [...new Set(items)].toSorted();
}

/** Returns a suggestion for each container or service with connections, sorted by name. */
export function suggestionsFor(seen: readonly SeenConnection[], network?: string): api.PolicySuggestion[] {
  const found = seen.filter(({ networks }) => network === undefined || networks.includes(network));
  const subjects = new Map(found.map((each) => [`${each.isService} ${each.subject}`, each]));
  return [...subjects.values()]
    .map(({ subject: name, isService }) => {
      const own = found.filter((each) => each.subject === name && each.isService === isService);
      const [ingress, egress] = (['ingress', 'egress'] as const).map((direction) =>
        itemsOf(own.filter((each) => each.direction === direction)),
      ) as [string[], string[]];
      const selector = { [isService ? SERVICE_LABELS[0] : NAME_LABEL]: name };
      const texts = { ingress: ingress.join() || 'none', egress: egress.join() || 'none' };
      return {
        name,
        isService,
        ingress,
        egress,
        rule: { ...ruleOfTexts(selector, texts) },
      };
    })
    .toSorted((a, b) => (a.name < b.name ? -1 : 1));
}
