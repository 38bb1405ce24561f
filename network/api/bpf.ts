/**
 * The API routes behind `weir bpf … list`, with which a user inspects weir's BPF maps: policy entries, connections, the
 * identities of addresses (ipcache), endpoints, published ports and packet counters. The routes read the maps at each
 * request, so they show what the kernel has, not what the agent expects.
 *
 * A policy entry applies to containers with one identity, its `subject`, for traffic with another one, its `peer`. Each
 * version of the policy's entries has a number, its generation.
 */
import {
  type api,
  ICMP,
  ICMP6,
  labelWithoutCredentials,
  type Routes,
  SCTP,
  TCP,
  UDP,
} from '../../base/core/index.ts';
import { labelledCluster, isMeshIdentity } from '../../base/identity/index.ts';
import {
  dropReason,
  EndpointFlag,
  PolicyDirection,
  type PolicyEntry,
  type PolicyKey,
  PolicyVerdict,
} from '../../bpf/index.ts';
import {
  claimMode,
  FRONTEND_PEERS,
  isServicePeer,
  PEER_ANY,
  PEER_BROADCAST,
  PEER_HIDDEN,
  PEER_NETWORK,
  PEER_OPEN,
} from '../../policy/index.ts';
import { type Connection, type Datapath, prefixText } from '../datapath/index.ts';
import { selectIdentity } from '../endpoint/index.ts';
import { type EndpointSources, endpointViews } from './endpoint-views.ts';

const PROTOCOLS: Record<number, string> = {
  0: 'any',
  [ICMP]: 'ICMP',
  [TCP]: 'TCP',
  [UDP]: 'UDP',
  [ICMP6]: 'ICMPv6',
  [SCTP]: 'SCTP',
};
/** The peer of policy entries that apply to all containers on a shared network. Peer 0 stands for any peer. */
const PEER_NAMES = new Map([
  [PEER_ANY, 'any'],
  [PEER_NETWORK, 'same-network'],
  [PEER_OPEN, 'any-on-bridges'],
  [PEER_HIDDEN, 'hidden-by-docker'],
  [PEER_BROADCAST, 'broadcast'],
  [FRONTEND_PEERS.host, 'published-port'],
  [FRONTEND_PEERS.service, 'service-port'],
]);
/** Length of a policy key before the port, in bits. */
const BITS_BEFORE_PORT = 112;
const FLAGS = { 'no-world': EndpointFlag.ENDPOINT_NO_WORLD, audit: EndpointFlag.ENDPOINT_AUDIT };
const DIRECTIONS = ['unknown', 'ingress', 'egress'] as const;
/** The index of a counter is its drop reason (0 for forwarded packets) times this number, plus its direction. */
const METRIC_DIRECTIONS = 4;
/** A pseudo drop reason, whose counter has the events that did not fit into the ring buffer. */
const METRIC_LOST = 255;

function protocolName(number: number): string {
  return PROTOCOLS[number] ?? String(number);
}

/** Returns "any", "80" or "8080-8087", depending on how many leading bits of the port are matched. */
function portText({ prefixLength, port }: PolicyKey): string {
  const bits = prefixLength - BITS_BEFORE_PORT;
  if (bits <= 0) return 'any';
  return bits >= 16 ? String(port) : `${port}-${port + 2 ** (16 - bits) - 1}`;
}

/**
 * Names an entry's verdict. `published` means that the entry allows only connections through a published port.
 * `limited` means that it allows only some kinds of connections (`enum connection_kind`).
 */
function entryVerdict({ verdict }: PolicyEntry): api.BpfPolicyEntry['verdict'] {
  if (verdict === PolicyVerdict.VERDICT_ALLOW) return 'allow';
  if (verdict === PolicyVerdict.VERDICT_PUBLISHED) return 'published';
  return verdict & PolicyVerdict.VERDICT_SOME ? 'limited' : 'deny';
}

function policyEntry(
  key: PolicyKey,
  entry: PolicyEntry,
  labelsOf: (id: number) => string[],
): api.BpfPolicyEntry {
  const { peer } = key;
  const authentication = claimMode(entry.authentication);
  return {
    identity: key.subject,
    direction: key.direction === PolicyDirection.DIRECTION_INGRESS ? 'ingress' : 'egress',
    peer,
    peerName:
      PEER_NAMES.get(isServicePeer(peer) ? FRONTEND_PEERS.service : peer) ??
      labelsOf(peer).map(labelWithoutCredentials).join(' '),
    protocol: protocolName(key.protocol),
    port: portText(key),
    verdict: entryVerdict(entry),
    ...(authentication && { authentication }),
    rule: entry.rule,
    generation: key.generation,
  };
}

function connection(item: Connection): api.BpfConnection {
  const {
    source,
    sourcePort,
    destination,
    destinationPort,
    sourceIdentity,
    destinationIdentity,
    generation,
  } = item;
  return {
    protocol: protocolName(item.protocol),
    source,
    sourcePort,
    destination,
    destinationPort,
    sourceIdentity,
    destinationIdentity,
    state: item.closing ? 'closing' : item.replied ? 'established' : 'new',
    generation,
    expiresInSeconds: item.expiresSeconds,
  };
}

/**
 * Returns functions that read each map. `labelsOf` returns the labels of an identity. Nothing is cached. `policy` shows
 * only the generation in force, and with `subject` only the entries that apply to this identity.
 */
export function bpfViews(datapath: Datapath, labelsOf: (id: number) => string[]) {
  const { maps } = datapath.object;
  return {
    policy: (subject?: number): api.BpfPolicyEntry[] =>
      [...maps.policy.entries()]
        .filter(([key]) => key.generation === datapath.policyMap.generation)
        .filter(([key]) => subject === undefined || key.subject === subject)
        .map(([key, entry]) => policyEntry(key, entry, labelsOf)),
    ct: async (): Promise<api.BpfConnection[]> => (await datapath.conntrack.list()).map(connection),
    ipcache: (): api.BpfIpcacheEntry[] =>
      [...maps.ipcache.entries()].map(([key, { identity, tunnel }]) => {
        // The address of a host in another cluster is derived from its key, and means nothing to users.
        const tunnelEndpoint = tunnel === '::' || isMeshIdentity(identity) ? '' : tunnel;
        const cluster = isMeshIdentity(identity) ? labelledCluster(labelsOf(identity)) : undefined;
        return { cidr: prefixText(key), identity, tunnelEndpoint, ...(cluster !== undefined && { cluster }) };
      }),
    endpoint: (): api.BpfEndpoint[] => endpointEntries(datapath),
    lb: (): api.BpfService[] =>
      [...maps.service.entries()].map(([key, service]) => ({
        id: service.id,
        protocol: protocolName(key.protocol),
        address: key.address,
        port: key.port,
        backendAddress: service.address,
        backendPort: service.port,
      })),
    metrics: (): api.BpfMetric[] => metricEntries(datapath),
  };
}

export function bpfRoutes(parts: EndpointSources & { datapath: Datapath }): Routes {
  const views = bpfViews(parts.datapath, parts.labelsOf);
  return {
    listBpfPolicy: ({ query: { endpoint } }) =>
      views.policy(endpoint === undefined ? undefined : selectIdentity(endpointViews(parts), endpoint).id),
    listBpfConnections: views.ct,
    listBpfIpcache: views.ipcache,
    listBpfEndpoints: views.endpoint,
    listBpfServices: views.lb,
    listBpfMetrics: views.metrics,
  };
}

function endpointEntries(datapath: Datapath): api.BpfEndpoint[] {
  const names = new Map(
    datapath.endpoints.list().map((endpoint) => [endpoint.ifindex, endpoint.hostInterface]),
  );
  const { endpoint, bridged } = datapath.object.maps;
  return [...endpoint.entries(), ...bridged.entries()].map(([address, entry]) => ({
    address,
    endpoint: entry.id,
    identity: entry.identity,
    interface: names.get(entry.ifindex) ?? '',
    ifindex: entry.ifindex,
    mac: entry.mac,
    flags: Object.entries(FLAGS).flatMap(([name, flag]) => (entry.flags & flag ? [name] : [])),
  }));
}

function metricEntries(datapath: Datapath): api.BpfMetric[] {
  return [...datapath.object.maps.metrics.entries()]
    .filter(([index, { packets }]) => packets > 0n && Math.floor(index / METRIC_DIRECTIONS) !== METRIC_LOST)
    .map(([index, { packets, bytes }]) => {
      const code = Math.floor(index / METRIC_DIRECTIONS);
      return {
        reason: code === 0 ? 'Forwarded' : dropReason(code),
        reasonCode: code,
        direction: DIRECTIONS[index % METRIC_DIRECTIONS] ?? 'unknown',
        packets: Number(packets),
        bytes: Number(bytes),
      };
    });
}

/** Returns the total number of events that were lost because the ring buffer was full. */
export function lostEvents(datapath: Datapath): number {
  return Number(datapath.object.maps.metrics.get(METRIC_LOST * METRIC_DIRECTIONS)?.packets ?? 0n);
}
