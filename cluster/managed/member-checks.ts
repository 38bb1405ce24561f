/**
 * Diagnoses problems with the members of etcd, the hosts that run an etcd server, in a cluster that weir manages.
 * `closedPorts` finds the ports of etcd that this host cannot reach. `findObstacle` runs before this host becomes a
 * member itself, and checks its version of etcd and its connections to the other members. Both return messages with a
 * remedy, for `weir status`.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { connect } from 'node:tls';
import { monotonicClock } from '../../base/core/index.ts';
import type { EtcdMember, EtcdMembership } from '../../base/kvstore/index.ts';
import type { KeyPair } from '../certificates/authority.ts';
import { PEER_PORT } from './etcd-process.ts';
import { installedVersion, versionProblem } from './etcd-version.ts';
import { parseHost, joinHost, JOIN_PORT, sourceTo } from './join-protocol.ts';
import { type PortState, probePort, connectionOutcome } from './ports.ts';

type Pair = KeyPair & { authority: string };

/** A host with a member of etcd. */
export interface Target {
  name: string | undefined;
  address: string;
}

/** Pause before a port is tried again, in which etcd can start. */
const AGAIN_MS = 1_500;

export function addressIn(url: string): string {
  return parseHost(new URL(url).host).host;
}

/** Probes a port of etcd. It completes the TLS handshake, because etcd logs each connection without one. */
function probeEtcd(
  host: string,
  port: number,
  { authority: ca, certificate: cert, key }: Pair,
  roundTripMs = 0,
): Promise<PortState> {
  return connectionOutcome(
    connect({ host, port, ca, cert, key, checkServerIdentity: () => undefined }),
    'secureConnect',
    roundTripMs,
  );
}

/** Returns a message if a port stays closed although the host's agent answers. Otherwise the list is empty. */
async function closedPort({ name, address }: Target, port: number, pair: Pair): Promise<string[]> {
  if ((await probeEtcd(address, port, pair)) === 'open') return [];
  await sleep(AGAIN_MS);
  const start = monotonicClock.now();
  if ((await probePort(address, JOIN_PORT)) !== 'open') return [];
  const state = await probeEtcd(address, port, pair, monotonicClock.now() - start);
  if (state === 'open') return [];
  const what = `TCP port ${port} of ${name === undefined ? address : `${name} (${address})`}`;
  if (state === 'blocked') return [`${what} is blocked: allow it in the firewall`];
  return [
    `${what} refuses connections: allow it in the firewall, or see \`weir status\` there for why etcd does not run`,
  ];
}

/** Describes the ports of etcd that this host cannot reach. Ignores hosts whose agent does not answer either. */
export async function closedPorts(
  targets: readonly Target[],
  ports: readonly number[],
  pair: Pair,
): Promise<string[]> {
  const found = targets.flatMap((target) => ports.map((port) => closedPort(target, port, pair)));
  return (await Promise.all(found)).flat();
}

/**
 * Returns why this host cannot become a member of etcd beside `members`, or undefined if it can. Other hosts show the
 * text in `weir status`, so it calls this host "it" and "there".
 */
export async function findObstacle(
  members: readonly EtcdMember[],
  { etcd, address: own, pair }: { etcd: Pick<EtcdMembership, 'stateOf'>; address: string; pair: Pair },
): Promise<string | undefined> {
  const version = await installedVersion();
  if (version === undefined) return '`etcd --version` fails there: install etcd-server again';
  const voting = members.filter(({ isLearner }) => !isLearner);
  const states = await Promise.all(
    voting.map(({ clientUrl }) => etcd.stateOf(clientUrl).catch(() => undefined)),
  );
  const problem = versionProblem(
    version,
    states.flatMap((state) => state?.version ?? []),
  );
  if (problem !== undefined) return problem;
  const running = voting.filter((_, index) => states[index] !== undefined);
  const targets = running.map(({ name, peerUrl }) => ({ name, address: addressIn(peerUrl) }));
  for (const { name, address } of targets) {
    // etcd refuses a member whose connections come from another address than that of its certificate.
    const source = await sourceTo(joinHost(address)).catch(() => own);
    if (source !== own)
      return `it reaches ${name} from ${source}, not from ${own}: give all hosts a node-address on the same network`;
  }
  return (await closedPorts(targets, [PEER_PORT], pair))[0];
}
