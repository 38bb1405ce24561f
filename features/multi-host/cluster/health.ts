/**
 * Tells the operator why another host of the cluster cannot be reached: it builds the answer of `weir health` and the
 * line `health` of `weir status`, and starts the probes that both rely on. Probes are small packets that take the same
 * path as those of containers. ../health/ runs them and interprets the results. `weir health` also checks the TCP ports
 * of each host when it is called.
 */
import type { api, Log, Subsystem, Supervisor } from '../../../base/core/index.ts';
import type { Store } from '../../../base/kvstore/index.ts';
import {
  addressIn,
  CLIENT_PORT,
  JOIN_PORT,
  type ManagedCluster,
  PEER_CHANNEL_PORT,
  PEER_PORT,
  probePort,
} from '../../../cluster/index.ts';
import { type Datapath, Probes } from '../../../network/datapath/index.ts';
import type { Networks } from '../../../network/endpoint/index.ts';
import { missingJoinedAddress } from '../../../network/index.ts';
import type { NetworkConfig } from '../../../network/settings.ts';
import { diagnose, lacksMajority, type Situation } from '../health/diagnosis.ts';
import { type Findings, healthFindings } from '../health/findings.ts';
import { Probing } from '../health/probing.ts';
import type { ClusterHosts } from '../hosts.ts';

/** The maximum number of problems in the line of `weir status`. */
const SHOWN = 3;

interface Sources {
  config: NetworkConfig;
  log: Log;
  supervisor: Supervisor;
  store: Store;
  datapath: Datapath;
  networks: Networks;
  managed: ManagedCluster;
  hosts: ClusterHosts | undefined;
}

export function openProbing(parts: Sources): Subsystem {
  const { hosts, datapath, networks, store: local, supervisor, log } = parts;
  if (hosts === undefined) return {};
  const probing = new Probing({
    local,
    supervisor,
    health: hosts.health,
    log: log.child('cluster'),
    transport: new Probes(datapath.object.maps),
    paths: () => datapath.hosts.list(),
    hasIpv6: () =>
      networks.list().some(({ isSpanned, gateway6 }) => isSpanned === true && gateway6 !== undefined),
    answers: (node) => hosts.peers.get(node)?.answersProbes === true,
  });
  return Object.assign(probing, { status: { health: () => healthStatus(parts) } });
}

/** Returns what the background checks have found about each other host. */
export function hostFindings({ hosts, datapath }: Pick<Sources, 'hosts' | 'datapath'>): Findings[] {
  return hosts === undefined ? [] : healthFindings(hosts.health, datapath.hosts.list());
}

function healthSituation(parts: Sources, all: readonly Findings[]): Situation {
  const members = parts.managed.membership?.urls.map(addressIn) ?? [];
  return { missingAddress: missingJoinedAddress(parts)?.address, isStoreLost: lacksMajority(members, all) };
}

function healthStatus(parts: Sources): api.Component {
  const all = hostFindings(parts);
  const situation = healthSituation(parts, all);
  const problems = all.flatMap((findings) => diagnose(findings, situation));
  const more = problems.length > SHOWN ? [`${problems.length - SHOWN} more: see \`weir health\``] : [];
  if (problems.length > 0)
    return { state: 'warning', message: [...problems.slice(0, SHOWN), ...more].join('; ') };
  const count = all.filter(({ state }) => state === 'reachable').length;
  const others = count < all.length ? ', the others are not probed yet' : '';
  return { state: 'ok', message: `${count} of ${all.length} other hosts answer${others}` };
}

/** Checks the TCP ports of all hosts now, which takes up to two seconds on a LAN. */
export async function clusterHealth(parts: Sources): Promise<api.ClusterHealth> {
  const all = hostFindings(parts);
  const situation = healthSituation(parts, all);
  const hosts = await Promise.all(all.map((findings) => hostHealth(parts, findings, situation)));
  return { healthy: hosts.every(({ problems }) => problems.length === 0), hosts };
}

async function hostHealth(parts: Sources, findings: Findings, situation: Situation): Promise<api.HostHealth> {
  const { name, address, state, latencyMs, pathMtu, expectedMtu, tunnelPort } = findings;
  const tcp = await Promise.all(
    tcpPorts(parts, address).map(async ([port, purpose]): Promise<api.HostPort> => {
      return { port, protocol: 'TCP', purpose, state: await probePort(address, port, latencyMs) };
    }),
  );
  const isUp = tcp.some((port) => port.state !== 'blocked');
  // The first port is the agent's. It counts as refused, not blocked, if any port shows that the host is up.
  const channel = tcp[0]?.state === 'open' ? 'open' : isUp ? 'refused' : 'blocked';
  const udp = tunnelPort === undefined ? [] : [tunnelPort];
  const tunnel = ({ reachable: 'open', unreachable: 'blocked', unknown: 'unknown' } as const)[state];
  // Unless the probes have failed, `portProblems` reports on the ports that were just checked. So the background
  // results for the agent's port are left out.
  const problems =
    state === 'unreachable'
      ? diagnose({ ...findings, channel }, situation)
      : [...diagnose({ ...findings, channel: undefined, isStopped: false }), ...portProblems(findings, tcp)];
  return {
    name,
    address,
    state,
    expectedMtu,
    ...(latencyMs !== undefined && { latencyMs: Number(latencyMs.toFixed(3)) }),
    ...(pathMtu !== undefined && { pathMtu }),
    ports: [
      ...udp.map((port): api.HostPort => ({ port, protocol: 'UDP', purpose: 'containers', state: tunnel })),
      ...tcp,
    ],
    problems,
  };
}

/** Returns the ports on which a host has to listen, that of the agent first. */
function tcpPorts({ managed }: Sources, address: string): [number, api.HostPort['purpose']][] {
  const { membership } = managed;
  const ports: [number, api.HostPort['purpose']][] = [[PEER_CHANNEL_PORT, 'agent']];
  if (membership !== undefined) ports.push([JOIN_PORT, 'join']);
  if (membership?.urls.includes(managed.clientUrl(address)) === true)
    ports.push([CLIENT_PORT, 'etcd'], [PEER_PORT, 'etcd']);
  return ports;
}

function portProblems({ name, address }: Findings, ports: readonly api.HostPort[]): string[] {
  return (['blocked', 'refused'] as const).flatMap((state) => {
    const numbers = ports.filter((port) => port.state === state).map(({ port }) => port);
    if (numbers.length === 0) return [];
    const fix = state === 'refused' ? 'start its agent, or allow' : 'allow';
    const [noun, verb, them] = numbers.length > 1 ? ['ports', 'are', 'them'] : ['port', 'is', 'it'];
    return `TCP ${noun} ${numbers.join(', ')} of host ${name} (${address}) ${verb} ${state === 'refused' ? 'closed' : state}: ${fix} ${them} between the hosts`;
  });
}
