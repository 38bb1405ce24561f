/**
 * Computes what `weir mesh status` and `weir status` show about the connection with another cluster: `connected`,
 * `partial` or `unreachable`, and each fault with its remedy. The functions are pure.
 *
 * The connection has two parts, which can fail on their own. Over a TCP port, the agents exchange heartbeats and
 * "records", which describe their hosts and containers. Over a UDP port, WireGuard carries the containers' packets and
 * the probes that test this path. For each port, it is enough if one of the two clusters can connect to the other.
 */
import { cidrsOverlap, parseCidr } from '../../base/core/index.ts';
import { MESH_PORTS, type MeshMember, type ProbedHost } from '../../cluster/index.ts';
import type { DialFailure } from './link.ts';
import type { PeerFault, PeerState } from './peer-view.ts';
import type { HostRecord } from './records.ts';
import type { Beat } from './session.ts';

const TCP = { number: MESH_PORTS.tcp, protocol: 'TCP' } as const;
const UDP = { number: MESH_PORTS.udp, protocol: 'UDP' } as const;
/**
 * The time after which the agent of a remote host counts as stopped. That host's kernel answers probes even without an
 * agent, and each reply says how long ago its agent has last sent a probe itself. A running agent probes more often
 * than this, and a restart takes less.
 */
export const IDLE_SECONDS = 5;

/** What this host knows about one other cluster, `peer`. */
export interface Findings {
  peer: MeshMember;
  /** The name of this cluster, and the heartbeat that this host sends. */
  own: { cluster: string } & Beat;
  hosts: ReadonlyMap<string, HostRecord>;
  probed(node: string): Pick<ProbedHost, 'state' | 'reply'> | undefined;
  /** The last heartbeat of the host that sends the records. It is undefined if no host does. */
  source: Beat | undefined;
  /** The reasons why dialling has failed, by address. */
  dialFailures: ReadonlyMap<string, DialFailure>;
  containers: number;
  /** Why this host has no WireGuard device, and why it accepts no links. */
  deviceProblem: string | undefined;
  listenerProblem: string | undefined;
  /** The problems with records, containers, names and services of that cluster. */
  problems: readonly string[];
}

/**
 * Returns the state of the other cluster. It is `unreachable` if none of its hosts answers probes, `connected` if all
 * do and there is no fault, and otherwise `partial`.
 */
export function peerState(findings: Findings): PeerState {
  const { peer, own, source, containers } = findings;
  const hosts = Array.from(findings.hosts, ([name, { address }]) => {
    const { state, reply } = findings.probed(name) ?? {};
    const isReachable = state === 'reachable';
    return {
      name,
      address,
      isReachable,
      ...(isReachable && reply && { latencyMs: Number(reply.latencyMs.toFixed(3)) }),
    };
  }).toSorted((a, b) => (a.name < b.name ? -1 : 1));
  const faults = [
    ...ownFaults(findings),
    ...(findings.deviceProblem === undefined ? hosts.flatMap((host) => hostFaults(findings, host)) : []),
    ...(source === undefined ? linkFaults(findings) : storeFaults(peer.name, source)),
    ...storeFaults(own.cluster, own),
    ...findings.problems.map((problem) => ({ message: `cluster ${peer.name}: ${problem}` })),
  ];
  const reachable = hosts.filter(({ isReachable }) => isReachable).length;
  const isFullyConnected = reachable === hosts.length && faults.length === 0;
  const state = reachable === 0 ? 'unreachable' : isFullyConnected ? 'connected' : 'partial';
  return { name: peer.name, cidr: peer.cidr, state, hosts, containers, faults };
}

/**
 * Returns a message for each other peer whose range overlaps this one's. Version 0.2.0 accepted such clusters if they
 * connected at the same time.
 */
export function findOverlaps({ name, cidr }: MeshMember, peers: Iterable<MeshMember>): string[] {
  return [...peers]
    .filter((other) => other.name !== name && cidrsOverlap(parseCidr(cidr), parseCidr(other.cidr)))
    .map(
      (other) =>
        `its range overlaps that of cluster ${other.name}: remove one of them with \`weir mesh disconnect\``,
    );
}

/** Returns the faults of this host itself. */
function ownFaults({ peer, own, deviceProblem, listenerProblem }: Findings): PeerFault[] {
  const here = `host ${own.node} of cluster ${own.cluster}`;
  const faults: PeerFault[] = [];
  if (deviceProblem !== undefined)
    faults.push({
      port: UDP,
      message: `${here} cannot encrypt packets to cluster ${peer.name} on UDP port ${UDP.number}, and drops them: ${deviceProblem}`,
    });
  if (listenerProblem !== undefined)
    faults.push({
      port: TCP,
      message: `${here} cannot listen on TCP port ${TCP.number}: ${listenerProblem}`,
    });
  return faults;
}

/** Returns the fault of one remote host, if it has one: its UDP port does not work, or its agent is stopped. */
function hostFaults(
  findings: Findings,
  { name: host, address }: { name: string; address: string },
): PeerFault[] {
  const there = `host ${host} (${address}) of cluster ${findings.peer.name}`;
  const [{ problem } = {}, probed] = [findings.hosts.get(host), findings.probed(host)];
  if (probed?.state !== 'reachable' && problem !== undefined)
    return [{ host, port: UDP, message: `${there} cannot use UDP port ${UDP.number}: ${problem}` }];
  if (probed?.state === 'unreachable')
    return [
      {
        host,
        port: UDP,
        message: `${there} does not answer on UDP port ${UDP.number}: start weir there, or allow that port in one direction`,
      },
    ];
  if ((probed?.reply?.idleSeconds ?? 0) < IDLE_SECONDS) return [];
  return [
    {
      host,
      port: TCP,
      message: `${there} has no agent on TCP port ${TCP.number}: its containers keep their connections; start the agent there`,
    },
  ];
}

/** Returns why this host gets no records: one fault for each address that it could not dial, or else a general one. */
function linkFaults({ peer, hosts, dialFailures }: Findings): PeerFault[] {
  const advice: Record<DialFailure, string> = {
    blocked:
      'does not answer: allow it in one direction, or connect with a new token if the address has changed',
    refused: 'is closed: start its agent, or allow the port',
    rejected: `does not accept this cluster: if it was disconnected there, run \`weir mesh disconnect ${peer.name}\``,
  };
  const kept = hosts.size > 0 ? '; this host keeps the containers that it knows' : '';
  const named = new Map(Array.from(hosts, ([name, { address }]) => [address, name]));
  const faults = Array.from(dialFailures, ([address, failure]): PeerFault => {
    const name = named.get(address);
    const there = name === undefined ? address : `${name} (${address})`;
    return {
      host: name ?? address,
      port: TCP,
      message: `TCP port ${TCP.number} of host ${there} of cluster ${peer.name} ${advice[failure]}${kept}`,
    };
  });
  return faults.length > 0
    ? faults
    : [
        {
          port: TCP,
          message: `no host of cluster ${peer.name} has a connection with this one on TCP port ${TCP.number}${kept}`,
        },
      ];
}

/**
 * Returns a fault if a heartbeat reports that the etcd of `cluster` does not answer. Only then does the heartbeat list
 * the addresses of that etcd.
 */
function storeFaults(cluster: string, { node, silentStore: etcdAddresses }: Beat): PeerFault[] {
  if (etcdAddresses === undefined) return [];
  // This is the port of the first member, which is given as "HOST:PORT".
  const number = Number(/:(\d{1,5})$/.exec(etcdAddresses[0] ?? '')?.[1] ?? Number.NaN);
  const message = `etcd of cluster ${cluster} (${etcdAddresses.join(', ')}) does not answer its host ${node}: changes of its containers may be missing; see \`weir cluster status\` there`;
  return [{ host: node, message, ...(number > 0 && { port: { number, protocol: 'TCP' } }) }];
}
