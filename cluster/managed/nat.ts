/**
 * Builds the messages with which `weir cluster join` explains that NAT is between the new host and the cluster.
 * Forwarding the join port, 2481, is enough to admit a host. But afterwards, hosts connect to the addresses that they
 * have in the cluster, on which etcd also listens, and no forwarded port makes a private address reachable.
 */
import { isIP } from 'node:net';
import { cidrContains, parseCidr } from '../../base/core/index.ts';
import { JOIN_PORT, parseHost } from './join-protocol.ts';

const PRIVATE = ['10.0.0.0/8', '172.16.0.0/12', '192.168.0.0/16', '100.64.0.0/10', 'fc00::/7'];
const VPN = 'connect the hosts with a VPN and set node-address to its addresses, or use `weir mesh`';

/**
 * A connection to a host of the cluster, as the new host sees it. It has connected from its local address `source` to
 * `address`.
 */
interface Connection {
  address: string;
  source: string;
  /** The address with which the new host joins. */
  own: string;
}

/** What the other host reports: its address in the cluster, and the source of the same connection. */
interface Report {
  name: string;
  address: string;
  source?: string;
  /** The TCP ports of the new host that the other host cannot reach. */
  closed: readonly number[];
}

/** Returns the problem and its remedy if one end of a connection is behind NAT, and the other cannot reach its address. */
export async function describeNatProblem(
  { address, source, own }: Connection,
  { name, address: clusterAddress, source: observedSource = source, closed }: Report,
  isReachable: (address: string) => Promise<boolean>,
): Promise<string | undefined> {
  // The other host has answered at an address that is not its own in the cluster, as through a forwarded port.
  if (clusterAddress !== address && !(await isReachable(clusterAddress)))
    return `${name} answers at ${address}, but this host cannot reach its address in the cluster, ${clusterAddress}, which is behind NAT or on another network: ${VPN}`;
  // A translated source is a problem only if the other host also cannot connect back.
  if (observedSource === source || observedSource === own || closed.length === 0) return undefined;
  return `this host is behind NAT: ${name} sees it as ${observedSource}, and cannot reach ${own}: if all ports of ${observedSource} lead here, set node-address to it; otherwise ${VPN}`;
}

function isPrivate(address: string): boolean {
  return isIP(address) !== 0 && PRIVATE.some((range) => cidrContains(parseCidr(range), address));
}

/** Returns the remedy for a new host that gets no answer from any of `hosts`, which are given as "ADDRESS:PORT". */
export function unansweredHint(hosts: readonly string[]): string {
  const usual = `open TCP port ${JOIN_PORT} there, or add the address of a host after the token`;
  if (!hosts.every((host) => isPrivate(parseHost(host).host))) return usual;
  return `these addresses are private: if this host is outside their network, ${VPN}; if it is inside, ${usual}`;
}
