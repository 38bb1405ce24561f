/** Suggests rules that allow exactly the observed connections and requests. */
import { familyOf } from '../../base/index.ts';
import type { api } from '../../base/index.ts';
import type { Endpoint } from '../../datapath/index.ts';
import { isEndpointIdentity, NAME_LABEL, NETWORK_LABEL, RESERVED } from '../../identity/index.ts';
import type {
  ConnectionEnds,
  FlowEvent,
  Named,
  RequestEvent,
  SeenConnection,
  WithNames,
} from '../../observe/index.ts';
import {
  isPeerName,
  PROJECT_LABEL,
  ruleOfTexts,
  SERVICE_LABELS,
  STACK_LABEL,
  TCP,
} from '../../policy/index.ts';
import type { Distance, RequestFilter, Rule } from '../../policy/index.ts';
import type { LearnedName } from '../../names/index.ts';
import type { ConnectionFlow } from './request-rules.ts';
import { isUnnamed, withUnseenLookups } from './suggested-lookups.ts';
import { goneAmong, notesOn } from './suggested-notes.ts';
import { clearPeers, exactPeer, keyOf, shortPeer } from './suggested-peers.ts';
import {
  allowsHost,
  isOpened,
  labelItemsOf,
  type RequestRules,
  requestRulesOf,
} from './suggested-requests.ts';

const DNS_PORT = 53;
const HOSTS: Record<number, string> = { [RESERVED.host]: 'host', [RESERVED['remote-node']]: 'remote-node' };
const SUFFIX: Record<number, string> = { 17: '/udp', 132: '/sctp' };

export interface EndNames {
  endpoints: () => readonly Endpoint[];
  /** Returns a container of another host. */
  remote: (address: string) => { name: string; labels: readonly string[] } | undefined;
  /** Returns a DNS name that the container with this ID has resolved to an address. */
  nameOf: (address: string, container: string) => string | undefined;
  /** See `ResolvedNames.isHidden`. */
  isHidden?: (client: string) => boolean;
}

export interface ConnectionSources extends EndNames {
  filtersOf: (flow: ConnectionFlow, distance: Distance) => RequestFilter[];
}

type FlowEnds = Pick<FlowEvent, `${'source' | 'destination'}${'' | 'Endpoint' | 'Identity'}`>;

/** Returns how rules name a container: as its service, if it has one. */
export function namedBy(containerName: string, labels: readonly string[]): Named {
  const valuesOf = (key: string): string[] =>
    labels
      .filter((label) => label[key.length] === '=' && label.startsWith(key))
      .map((label) => label.slice(key.length + 1));
  const networks = valuesOf(NETWORK_LABEL);
  for (const [serviceKey, projectKey] of [
    [SERVICE_LABELS[0], PROJECT_LABEL],
    [SERVICE_LABELS[1], STACK_LABEL],
  ] as const) {
    const [[subject], [project]] = [valuesOf(serviceKey), valuesOf(projectKey)];
    if (subject === undefined) continue;
    const selector = { [serviceKey]: subject, ...(project !== undefined && { [projectKey]: project }) };
    return { subject, isService: true, selector, networks, ...(project !== undefined && { project }) };
  }
  return { subject: containerName, isService: false, selector: { [NAME_LABEL]: containerName }, networks };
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
  sources: ConnectionSources,
  flow: ConnectionFlow,
  direction: SeenConnection['direction'],
): ConnectionEnds | undefined {
  const ends = namedEndsOf(sources, flow, direction);
  const filters = ends === undefined ? [] : sources.filtersOf(flow, distanceOf(sources, flow));
  if (ends === undefined || filters.length === 0) return ends;
  const tlsFilters = filters.filter((filter) => filter.kind === 'tls');
  return tlsFilters.length === filters.length ? { ...ends, tlsFilters } : { ...ends, hasRequestRules: true };
}

/** Other hosts of the cluster are near, and so are containers that share a network. */
function distanceOf(names: EndNames, flow: FlowEnds): Distance {
  if ([flow.sourceIdentity, flow.destinationIdentity].includes(RESERVED['remote-node'])) return 'near';
  const [client, server] = [containerAt(names, flow.source), containerAt(names, flow.destination)];
  return client?.networks.some((network) => server?.networks.includes(network)) ? 'near' : 'far';
}

function namedEndsOf(
  names: EndNames,
  event: FlowEnds,
  direction: SeenConnection['direction'],
): ConnectionEnds | undefined {
  const [number, address, identity] =
    direction === 'egress'
      ? [event.sourceEndpoint, event.destination, event.destinationIdentity]
      : [event.destinationEndpoint, event.source, event.sourceIdentity];
  const subject = names.endpoints().find(({ endpointId }) => endpointId === number)?.owner;
  if (subject === undefined || subject.containerName === '') return undefined;
  const own = namedBy(subject.containerName, subject.labels);
  const container = identity === RESERVED.host ? undefined : containerAt(names, address);
  const isAway = event.sourceEndpoint === 0 || event.destinationEndpoint === 0;
  if (container !== undefined) return { ...withPeer(own, container), ...(isAway && { isAway }) };
  if (isEndpointIdentity(identity)) return undefined; // the container has ended
  if (direction === 'ingress') return { ...own, peer: HOSTS[identity] ?? 'world' };
  return {
    ...own,
    ...destinationOf(names, subject.containerId, { address, identity, client: event.source }),
  };
}

/** Returns the ends of a DNS query that the agent forwards: for the client, and for the server if it is a container. */
export function endsOfQuery(
  names: EndNames,
  { owner }: Endpoint,
  { address, identity }: { address: string; identity: number },
): (ConnectionEnds & Pick<SeenConnection, 'direction'>)[] {
  if (owner === undefined || owner.containerName === '') return [];
  const [client, server] = [namedBy(owner.containerName, owner.labels), containerAt(names, address)];
  if (server !== undefined) return endsBetween(client, server);
  // no other peer allows a server on the host's loopback address
  if (/^(127\.|::1$)/.test(address)) return [{ ...client, direction: 'egress', peer: 'world' }];
  return [{ ...client, direction: 'egress', peer: identity === RESERVED.host ? 'host' : bracketed(address) }];
}

/**
 * Returns the ends of a request for the client and for the server, if they are containers. That includes one on another
 * host, because only a host with rules on requests sees them.
 */
export function endsOfRequest(
  names: ConnectionSources,
  event: RequestEvent,
): (ConnectionEnds & Pick<SeenConnection, 'direction'>)[] {
  const client = event.sourceIdentity === RESERVED.host ? undefined : containerAt(names, event.source);
  const server = containerAt(names, event.destination);
  if (client !== undefined && server !== undefined) return endsBetween(client, server);
  return (['egress', 'ingress'] as const).flatMap((direction) => {
    const ends = namedEndsOf(names, event, direction);
    if (ends === undefined) return [];
    const { request, serverName } = event;
    if (ends.resolved === undefined || request.kind !== 'http' || serverName !== undefined)
      return { ...ends, direction };
    const filters = names.filtersOf({ ...event, protocol: TCP }, 'far');
    const host = request.host.toLowerCase().replace(/\.?(:\d+)?$/, '');
    return { ...ends, direction, host, ...(allowsHost(filters, request) && { allowsHost: true }) };
  });
}

function endsBetween(client: Named, server: Named): (ConnectionEnds & Pick<SeenConnection, 'direction'>)[] {
  if (client.subject === '' || server.subject === '') return [];
  return [
    { ...withPeer(client, server), direction: 'egress' },
    { ...withPeer(server, client), direction: 'ingress' },
  ];
}

/** Returns the peer for a destination that is not a container. */
function destinationOf(
  names: EndNames,
  container: string,
  { address, identity, client }: { address: string; identity: number; client: string },
): Pick<ConnectionEnds, 'peer' | 'resolved' | 'isUnnamed'> {
  const name = names.nameOf(address, container);
  return {
    ...(!(identity in HOSTS) && names.isHidden?.(client) === true && { isUnnamed: true }),
    peer: identity === RESERVED.host ? 'host' : bracketed(address),
    resolved: { container, address, isHost: identity in HOSTS, ...(name !== undefined && { name }) },
  };
}

function withPeer(own: Named, other: Named): ConnectionEnds {
  return { ...own, peer: shortPeer(other, own), other };
}

/**
 * Returns a connection for each name that its container has resolved to the address: sites often share one. Containers
 * choose these names, so only plain DNS names count. Without any, the peer stays the address. Requests
 * are only for their server name or host, and a connection says nothing about a peer whose TLS rules open.
 */
export function withAllNames(learned: readonly Omit<LearnedName, 'expires'>[]): WithNames {
  const names = new Map<string, Set<string>>();
  for (const { container, address, name } of learned) {
    const key = `${container} ${address}`;
    names.set(key, (names.get(key) ?? new Set<string>()).add(name));
  }
  const peersOf = ({ peer, resolved, host = '', serverName = host }: SeenConnection): string[] => {
    if (resolved === undefined) return [peer];
    const { container, address, isHost, name = '' } = resolved;
    const found = [...(names.get(`${container} ${address}`) ?? [name])].filter(isPeerName);
    // a name does not allow the address of a host, only the query for it
    if (isHost || found.length === 0) return [peer, ...found];
    return found.includes(serverName) ? [serverName] : found;
  };
  return (seen) => {
    if (seen.resolved === undefined && seen.tlsFilters === undefined) return [seen];
    const { tlsFilters = [], resolved: _resolved, ...each } = seen;
    const { isUnnamed: _isUnnamed, ...named } = each;
    return peersOf(seen).flatMap((peer) => {
      if (isOpened(tlsFilters, peer)) return [];
      return peer === each.peer ? each : { ...named, peer, address: each.peer };
    });
  };
}

/** A peer with its port, as in a label, and the requests to it. */
type Item = [text: string, requests: RequestRules | undefined];

type PeerText = (peer: Named, own: Named) => string;

/** Returns the items of one direction. A name in a label allows the DNS queries that it needs. */
function itemsOf(connections: readonly SeenConnection[], peerText: PeerText): Item[] {
  const hasNames = connections.some(({ peer }) => isPeerName(peer)) && !connections.some(isUnnamed);
  const groups = new Map<string, SeenConnection[]>();
  for (const each of hasNames ? connections.filter(({ port }) => port !== DNS_PORT) : connections) {
    const text = `${each.other ? peerText(each.other, each) : each.peer}:${each.port}${SUFFIX[each.protocol] ?? ''}`;
    (groups.get(text) ?? groups.set(text, []).get(text)!).push(each);
  }
  return [...groups.keys()].toSorted().map((text) => [text, requestRulesOf(groups.get(text)!)]);
}

/** Returns the rule that labels with these items would declare, but also with requests that labels have no form for. */
function ruleOf(selector: Named['selector'], items: Record<SeenConnection['direction'], Item[]>): Rule {
  const textOf = (list: Item[]): string =>
    list.map(([text]) => (/\d$/.test(text) ? `${text}/tcp` : text)).join() || 'none';
  const rule = ruleOfTexts(selector, { ingress: textOf(items.ingress), egress: textOf(items.egress) });
  for (const direction of ['ingress', 'egress'] as const)
    for (const [at, [, requests]] of items[direction].entries()) {
      const [ports] = rule[direction]?.[at]?.toPorts ?? [];
      if (ports !== undefined && requests !== undefined) ports.rules = requests;
    }
  return rule;
}

export interface SuggestionScope {
  network?: string | undefined;
  project?: string | undefined;
  running?: readonly Named[];
  /** Set if a host would refuse labels with a project or a network in a peer. */
  hasEarlierRelease?: boolean;
}

/**
 * Returns a suggestion for each container or service with connections, sorted by name. If a network or project is given
 * and has some, also for its other running ones.
 */
export function suggestionsFor(
  seen: readonly SeenConnection[],
  { network, project, running = [], hasEarlierRelease = false }: SuggestionScope = {},
): api.PolicySuggestion[] {
  const isWanted = (each: Named): boolean =>
    (network === undefined || each.networks.includes(network)) &&
    (project === undefined || each.project === project);
  const found = seen.filter(isWanted);
  const others = found.length > 0 && (network ?? project) !== undefined ? running.filter(isWanted) : [];
  const peerText = hasEarlierRelease ? shortPeer : clearPeers([...running, ...seen]);
  const isGone = goneAmong(running);
  const groups = new Map(others.map((each) => [keyOf(each), { named: each, own: [] as SeenConnection[] }]));
  for (const each of found) {
    if (!groups.has(keyOf(each))) groups.set(keyOf(each), { named: each, own: [] });
    groups.get(keyOf(each))!.own.push(each);
  }
  return [...groups.values()]
    .filter(({ named }) => !isGone(named))
    .map(({ named, own }) => {
      const kept = withUnseenLookups(own.filter(({ other }) => other === undefined || !isGone(other)));
      const notes = notesOn(
        kept,
        own.flatMap(({ other }) => (other && isGone(other) ? other.subject : [])),
      );
      return { ...suggestionFor(named, kept, peerText), ...(notes.length > 0 && { notes }) };
    })
    .toSorted((a, b) => (a.name < b.name ? -1 : 1));
}

function suggestionFor(
  { subject, isService, project, selector }: Named,
  own: readonly SeenConnection[],
  peerText: PeerText,
): api.PolicySuggestion {
  const itemsBy = (text: PeerText): Record<SeenConnection['direction'], Item[]> => ({
    ingress: itemsOf(
      own.filter(({ direction }) => direction === 'ingress'),
      text,
    ),
    egress: itemsOf(
      own.filter(({ direction }) => direction === 'egress'),
      text,
    ),
  });
  const { ingress, egress } = itemsBy(peerText);
  // as in the file of the stack
  const name = STACK_LABEL in selector ? subject.replace(`${project}_`, '') : subject;
  // an import replaces the rule with the same labels
  const labels = [`suggested=${project ?? name}`, `${isService ? 'service' : 'container'}=${name}`];
  return {
    name,
    isService,
    ...(project !== undefined && { project }),
    ingress: ingress.flatMap((item) => labelItemsOf(...item)),
    egress: egress.flatMap((item) => labelItemsOf(...item)),
    rule: { labels, ...ruleOf(selector, itemsBy(exactPeer)) },
  };
}
