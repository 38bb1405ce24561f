/**
 * Defines what the host firewall keeps open without a rule: control messages such as ICMP errors, SSH (unless a rule
 * names port 22), and the ports that weir itself needs. It also has the functions on the port ranges of that firewall.
 */
import { ICMP, ICMP6, TCP } from '../../base/core/index.ts';
import type { PortSet } from '../resolve/entry.ts';

/** Ports of a protocol, or types of ICMP. Protocol 0 stands for all traffic. */
export interface HostPorts {
  protocol: number;
  first: number;
  last: number;
}

const IGMP = 2;
const LAST_PORT = 65_535;

function range(protocol: number, first: number, last = first): HostPorts {
  return { protocol, first, last };
}

export const SSH = range(TCP, 22);
/** The ports that weir currently needs on a host, for other hosts of the cluster and for the world. */
export interface OwnPorts extends Record<'cluster' | 'world', readonly HostPorts[]> {
  /** The hosts that are about to form a cluster with this one, and the ports that they check. */
  visit?: { addresses: readonly string[]; ports: readonly HostPorts[] };
  /** The hosts that need etcd's client port, although the cluster has no record with their address. */
  etcdVisit?: OwnPorts['visit'];
}
/** ICMP errors, IGMP, MLD and neighbour discovery. */
export const CONTROL_MESSAGES: readonly HostPorts[] = [
  range(ICMP, 3),
  range(ICMP, 11, 12),
  range(IGMP, 0, LAST_PORT),
  range(ICMP6, 1, 4),
  range(ICMP6, 130, 137),
  range(ICMP6, 143),
];

export function tcpPorts(ports: readonly number[]): HostPorts[] {
  return ports.map((port) => range(TCP, port));
}

export function hasAllPorts({ first, last }: HostPorts): boolean {
  return first === 0 && last === LAST_PORT;
}

export function coversPort(ports: HostPorts, protocol: number, port: number): boolean {
  return ports.protocol === 0 || (ports.protocol === protocol && port >= ports.first && port <= ports.last);
}

/** Joins prefixes to as few ranges as possible, in ascending order. */
export function toPortRanges(sets: readonly PortSet[]): HostPorts[] {
  const sorted = sets
    .map(({ protocol, port, portBits }) => range(protocol, port, port + 2 ** (16 - portBits) - 1))
    .toSorted((a, b) => a.protocol - b.protocol || a.first - b.first);
  if (sorted[0]?.protocol === 0) return [sorted[0]];
  const joined: HostPorts[] = [];
  for (const next of sorted) {
    const last = joined.at(-1);
    if (last?.protocol === next.protocol && next.first <= last.last + 1)
      last.last = Math.max(last.last, next.last);
    else joined.push(next);
  }
  return joined;
}
