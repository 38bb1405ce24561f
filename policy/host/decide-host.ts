/**
 * Computes whether the host firewall would allow one connection to the host, without sending a packet. It searches the
 * ordered list that host-policy.ts compiles from the rules, in which the first matching entry decides. A "set" is a
 * named list of addresses that a rule can allow, such as `@office`.
 */
import { cidrContains, parseCidr } from '../../base/core/index.ts';
import type { CidrRange } from '../rule.ts';
import type { HostClient, HostEntry, HostPolicy, HostVerdict } from './host-policy.ts';
import { coversPort } from './open-ports.ts';

/** A new connection from outside to an address of the host. */
export interface HostQuery {
  source: string;
  /** The IANA protocol number. */
  protocol: number;
  /** The host's port, or the type of an ICMP message; 0 for other protocols. */
  port: number;
  /** Whether the source is an address of another host of the cluster. */
  isClusterHost?: boolean;
  /**
   * Whether the source port is a masquerade port: one that a host gives to the connections of its containers. With
   * `isClusterHost`, the client is a container of that host.
   */
  isMasqueraded?: boolean;
  /** Overrides the lookup of the source in the host's sets: it is treated as a member of this set, or of none with null. */
  set?: string | null;
}

/** Returns the verdict of the host's table in the mode `enforce`. */
export function decideHost(policy: HostPolicy, query: HostQuery): HostVerdict {
  const isMember = (set: string): boolean =>
    query.set === undefined ? policy.inSet?.(set, query.source) === true : set === query.set;
  return (
    policy.entries.find((entry) => matches(entry, query) && (entry.sets?.some(isMember) ?? true))?.verdict ??
    policy.otherwise
  );
}

function matches({ clients, ranges, ports }: HostEntry, query: HostQuery): boolean {
  return (
    clients.includes(queryClient(query)) &&
    ports.some((each) => coversPort(each, query.protocol, query.port)) &&
    (ranges?.some((range) => contains(range, query.source)) ?? true)
  );
}

function queryClient({ isClusterHost = false, isMasqueraded = false }: HostQuery): HostClient {
  if (!isClusterHost) return 'world';
  return isMasqueraded ? 'remote-container' : 'remote-node';
}

function contains({ cidr, except }: Required<CidrRange>, address: string): boolean {
  const isIn = (text: string): boolean => cidrContains(parseCidr(text), address);
  return isIn(cidr) && !except.some(isIn);
}
