/**
 * Checks the network between a new host and the cluster before the host joins. Without the check, a blocked port or a
 * small MTU would show only later, as containers that cannot reach each other.
 *
 * The new host sends a request to the join server (TCP port 2481) of each member, and of the host that has accepted its
 * token. Both sides then connect to each other's TCP ports, and send datagrams of several sizes to each other's tunnel
 * ports. The response reports what has arrived. A host that does not answer it is checked only for its TCP ports.
 *
 * For example, both hosts have an MTU of 1500, but only the datagrams of up to 1450 bytes arrive on UDP port 8472. The
 * join then fails with CLUSTER_PATH, and the message suggests an MTU of 1450.
 */
import { randomBytes } from 'node:crypto';
import { lookup } from 'node:dns/promises';
import { isIP } from 'node:net';
import { HostError, UserError } from '../../base/core/index.ts';
import type { Store } from '../../base/kvstore/index.ts';
import { PEER_CHANNEL_PORT } from '../nodes/peer-channel.ts';
import { CLIENT_PORT, PEER_PORT } from './etcd-process.ts';
import { parseHost, joinHost, JOIN_PORT, requestCheck, sourceTo } from './join-protocol.ts';
import { requireToken } from './admission.ts';
import type { Contact } from './managed-cluster.ts';
import { addressIn } from './member-checks.ts';
import { describeNatProblem } from './nat.ts';
import { Arrivals, listenOn, probePort, sendDatagrams, UDP_PORTS } from './ports.ts';

/** One end of the checked path. */
interface Side {
  address: string;
  mtu: number;
  /** Whether this end may run a member of etcd, so that etcd's ports must be open too. */
  hasEtcd: boolean;
  /** Whether the cluster encrypts packets of containers. */
  isEncrypted: boolean;
}

/** The new host, which starts the check. */
interface Applicant extends Side {
  /** URLs of the members of etcd. */
  urls: readonly string[];
  /** Whether a router translates the address (NAT), so that no network interface of this host has it. */
  isTranslated: boolean;
  /** Opens the host firewall to the other end of a check. */
  welcome: (address: string) => void;
}

interface CheckRequest extends Side {
  /** The secret of the join token. */
  secret: string;
  /** The random bytes that mark the datagrams of this check, in hexadecimal. */
  mark: string;
}

/** The response of a host of the cluster. Its `mtu` is the smaller MTU of the two hosts. */
interface CheckResult extends Omit<Side, 'isEncrypted'> {
  name: string;
  /** The address from which the request has come. */
  source?: string;
  /** TCP ports of the new host that this one cannot reach. */
  closed: number[];
  /**
   * Size of the largest packet from the new host, for each port of `neededUdpPorts` in that order. It is 0 if none has
   * arrived.
   */
  largest: number[];
}

const [MIN_MTU, MAX_MTU] = [576, 65_535];
/** A new host's distance is unknown. With this one, the probe of a port has time for two lost SYNs at 600 ms. */
const ASSUMED_ROUND_TRIP_MS = 300;
/** Datagrams are repeated for at least this long, so that a lost one does not look like a small MTU. */
const REPEAT_MS = 250;

function neededTcpPorts({ hasEtcd }: Pick<Side, 'hasEtcd'>): number[] {
  return [...(hasEtcd ? [CLIENT_PORT, PEER_PORT] : []), PEER_CHANNEL_PORT];
}

function neededUdpPorts({ isEncrypted }: Side): readonly number[] {
  return isEncrypted ? UDP_PORTS.encrypted : UDP_PORTS.clear;
}

async function closedPorts(address: string, ports: readonly number[]): Promise<number[]> {
  const states = await Promise.all(ports.map((port) => probePort(address, port, ASSUMED_ROUND_TRIP_MS)));
  return ports.filter((_, index) => states[index] !== 'open');
}

/** Whether the agent at an address accepts connections on its join port or on the port of its peer channel. */
async function isReachable(address: string): Promise<boolean> {
  const ports = [JOIN_PORT, PEER_CHANNEL_PORT];
  return (await closedPorts(address, ports)).length < ports.length;
}

function isRequest(value: unknown): value is CheckRequest {
  const { secret, address, mark, mtu = 0 } = (value ?? {}) as Partial<CheckRequest>;
  const hasTexts = typeof secret === 'string' && typeof address === 'string' && typeof mark === 'string';
  return (
    hasTexts && isIP(address) !== 0 && /^00[\da-f]{30}$/.test(mark) && Number.isInteger(mtu) && mtu >= MIN_MTU
  );
}

/**
 * Runs the check on a host of the cluster, for the request of a new host. Rejects with UserError JOIN_REFUSED if the
 * token is not valid.
 */
export async function answerCheck(
  store: Store,
  request: unknown,
  own: Omit<CheckResult, 'closed' | 'largest'>,
  welcome: Applicant['welcome'],
): Promise<CheckResult> {
  if (!isRequest(request)) throw new UserError('JOIN_REFUSED', 'the request is not valid');
  await requireToken(store, request.secret);
  welcome(request.address);
  const mtu = Math.min(own.mtu, request.mtu, MAX_MTU);
  const mark = Buffer.from(request.mark, 'hex');
  const exchange = { address: request.address, mark, mtu, ports: neededUdpPorts(request) };
  using arrivals = new Arrivals(exchange);
  const sending = new AbortController();
  const [closed, largest] = await Promise.all([
    closedPorts(request.address, neededTcpPorts(request)),
    arrivals.largest(mtu).finally(() => setTimeout(() => sending.abort(), REPEAT_MS)),
    sendDatagrams(exchange, sending.signal),
  ]);
  return { ...own, mtu, closed, largest };
}

/**
 * Checks the paths to the host that has admitted this one, and to the members of etcd. Skips hosts that do not run.
 * Rejects with HostError CLUSTER_PATH.
 * @error CLUSTER_PATH `weir cluster join` has tested the network between this host and the cluster, and has found a
 * problem that would break their traffic. A [port](../guides/cluster.md#prepare-the-hosts) is blocked, full-size
 * packets are lost, the hosts use different networks, or there is [NAT](cluster.md#hosts-behind-nat) between them. The
 * message has the remedy. `--skip-check` joins anyway.
 */
export async function checkPaths(contact: Contact, own: Applicant): Promise<void> {
  const members = own.urls.map(addressIn);
  const { address: admitting } = await lookup(parseHost(contact.host).host);
  // This host does not use these ports before it has joined, so temporary listeners answer the other side's probes.
  const close = await listenOn(neededTcpPorts(own));
  try {
    const found = [...new Set([...members, admitting])].map(async (address) => {
      const check = (): Promise<string[]> => checkHost(address, contact, own, members.includes(address));
      // A failed check is repeated once, because an agent restarts when the members of etcd change.
      return (await check()).length === 0 ? [] : check();
    });
    const problems = (await Promise.all(found)).find(({ length }) => length > 0);
    if (problems !== undefined)
      throw new HostError('CLUSTER_PATH', problems.join('; '), { hint: '--skip-check joins anyway' });
  } finally {
    close();
  }
}

/** Returns the problems of the path to one host. `isMember` is true if that host runs etcd. */
async function checkHost(
  address: string,
  contact: Contact,
  own: Applicant,
  isMember: boolean,
): Promise<string[]> {
  if ((await probePort(address, JOIN_PORT, ASSUMED_ROUND_TRIP_MS)) !== 'open') return [];
  const source = await sourceTo(joinHost(address)).catch(() => own.address);
  // Only members are checked here: the host that has admitted this one may have been reached at a secondary address.
  if (isMember && source !== own.address && !own.isTranslated)
    return [describeOtherNetwork(address, source, own)];
  const ports = neededTcpPorts({ hasEtcd: isMember }).filter((port) => port !== PEER_PORT || own.hasEtcd);
  own.welcome(address);
  const exchanged = await exchangeWith(address, contact, own);
  // The ports are probed last, because the other host's firewall admits this host only after the exchange.
  const closed = await closedPorts(address, ports);
  if (exchanged === undefined) return blocked(closed, [], ['this host', address]);
  const { result, largest } = exchanged;
  const translation = await describeNatProblem({ address, source, own: own.address }, result, isReachable);
  if (translation !== undefined) return [translation];
  // this is a secondary address of the host, which packets of containers do not use
  if (result.address !== address) return [];
  if (source !== own.address && !own.isTranslated) return [describeOtherNetwork(address, source, own)];
  const [here, there] = [`this host (${own.address})`, `${result.name} (${address})`];
  // A port on which nothing has arrived is reported as blocked, and does not count for the MTU.
  const size = Math.min(...[...largest, ...result.largest].map((each) => each || result.mtu));
  const lost = (sizes: number[]): number[] => neededUdpPorts(own).filter((_, index) => sizes[index] === 0);
  const tooLarge = `packets of ${result.mtu} bytes are lost between this host and ${there}, those of ${size} bytes arrive: set the MTU of their network cards to ${size}, or repair the path`;
  return [
    ...blocked(closed, lost(result.largest), [here, there]),
    ...blocked(result.closed, lost(largest), [there, here]),
    ...(size < result.mtu ? [tooLarge] : []),
  ];
}

/** Sends the check request and exchanges datagrams with a host. Returns undefined if the host does not take part. */
async function exchangeWith(
  address: string,
  { authority, token: { secret } }: Contact,
  own: Side,
): Promise<{ result: CheckResult; largest: number[] } | undefined> {
  const mark = Buffer.concat([Buffer.of(0), randomBytes(15)]);
  const request = {
    secret,
    address: own.address,
    mtu: own.mtu,
    hasEtcd: own.hasEtcd,
    isEncrypted: own.isEncrypted,
    mark: mark.toString('hex'),
  };
  const exchange = { address, mark, ports: neededUdpPorts(own), mtu: Math.min(own.mtu, MAX_MTU) };
  using arrivals = new Arrivals(exchange);
  const sending = new AbortController();
  const [result] = await Promise.all([
    requestCheck(joinHost(address), authority, request satisfies CheckRequest)
      .catch(() => undefined)
      .finally(() => sending.abort()) as Promise<CheckResult | undefined>,
    sendDatagrams(exchange, sending.signal),
  ]);
  return result && { result, largest: await arrivals.largest(result.mtu) };
}

/** Describes the ports that are blocked in one direction. */
function blocked(tcp: readonly number[], udp: readonly number[], [from, to]: [string, string]): string[] {
  const ports = [...tcp.map((port) => `TCP port ${port}`), ...udp.map((port) => `UDP port ${port}`)];
  if (ports.length === 0) return [];
  const [verb, object] = ports.length === 1 ? ['is', 'it'] : ['are', 'them'];
  return [`${ports.join(', ')} ${verb} blocked from ${from} to ${to}: allow ${object} in the firewall`];
}

function describeOtherNetwork(address: string, source: string, own: Side): string {
  return `the cluster has a host at ${address}, which this one reaches from ${source}, not from ${own.address}: join with --address ${source}, or move that host with its setting node-address`;
}
