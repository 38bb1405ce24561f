/** A kind of connection that was observed, in the terms of rules. */
import type { HttpRule, KafkaRule, TlsFilter } from '../policy/index.ts';

/** A container, as rules name it. */
export interface Named {
  /** Name of the container, or of its service. */
  subject: string;
  isService: boolean;
  /** Its Compose project or Swarm stack. */
  project?: string;
  /** The other cluster that has it. */
  cluster?: string;
  /** Labels that select it and no other one. */
  selector: Record<string, string>;
  /** Networks of the container. */
  networks: readonly string[];
  /** Only in lists of running containers. */
  containerName?: string;
}

/** Names of both ends, as in rules. */
export interface ConnectionEnds extends Named {
  peer: string;
  /** The peer, if it is a container. Hosts of an earlier release do not report it. */
  other?: Named;
  /** Set if that container is on another host. */
  isAway?: true;
  /** Set if only the server's host knows whether its rules have let this pass. */
  isUnconfirmed?: true;
  /**
   * Container ID and address, if the peer is a host or outside: the container may resolve names to it, also later.
   * `name` is one that was known when the connection began.
   */
  resolved?: { container: string; address: string; isHost: boolean; name?: string };
  /** Only from releases up to 0.2.0: the peer is an address that the container may have resolved unseen. */
  isUnnamed?: true;
  /** If the peer is a DNS name: the address that it had, as a peer. */
  address?: string;
  /** The host of plain HTTP requests to such a peer, without its port. */
  host?: string;
  /** Set if the rules allow every request for that host, as a name in a label does on port 80. */
  allowsHost?: true;
  /** Set if rules on requests apply to the connection. It then says nothing about what is allowed; its requests do. */
  hasRequestRules?: true;
  /** Rules on its server names. For the names that they open, it says as little. */
  tlsFilters?: TlsFilter[];
}

export interface SeenConnection extends ConnectionEnds {
  direction: 'ingress' | 'egress';
  /** IANA number. */
  protocol: number;
  /** Port of the server. */
  port: number;
  /** Start of the last such connection. */
  lastSeen: number;
  /** Rules that allow the requests that were seen. */
  requests?: { http?: HttpRule[]; kafka?: KafkaRule[] };
  /** Set if these requests were inside TLS. */
  serverName?: string;
}

/** Returns a connection for each DNS name of its peer. They no longer depend on the container or on its rules. */
export type WithNames = (seen: SeenConnection) => SeenConnection[];

/** The time before which something is missing, and why. */
export interface Coverage {
  since: number;
  reason: 'asked' | 'started' | 'expired' | 'evicted';
}
