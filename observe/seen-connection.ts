/**
 * The types for the observed connections from which rules are suggested. A `SeenConnection` stands for all connections of
 * one container or service, the "subject", with one peer on one port. Both are named as a rule would name them, for
 * example the subject `web` with egress to the peer `db` on TCP 5432.
 */
import type { HttpRule, KafkaRule, TlsFilter } from '../policy/index.ts';

/** A container, as rules name it. */
export interface Named {
  /** Name of the container, or of its service. */
  subject: string;
  isService: boolean;
  /** Its Compose project or Swarm stack. */
  project?: string;
  /** The name of its cluster, if that is not this one. */
  cluster?: string;
  /** Labels that select it and no other one. */
  selector: Record<string, string>;
  /** Networks of the container. */
  networks: readonly string[];
  /** The container's own name. It is set only in lists of running containers. */
  containerName?: string;
}

/** Both ends of a connection. The inherited fields describe the subject, whose rules would have to allow it. */
export interface ConnectionEnds extends Named {
  /** The other end, as an entry of a label names it: for example a container, a DNS name, an address or `host`. */
  peer: string;
  /** The peer, if it is a container. */
  other?: Named;
  /** If the peer is `world`: the private range of that client. Absent for the internet. */
  lan?: string;
  /** Set if that container is on another host. */
  isAway?: true;
  /** Set if only the server's host knows whether the server's rules have allowed the connection. */
  isUnconfirmed?: true;
  /**
   * Set if the peer is a host or an external address, so that DNS names can be added later. It has the client's
   * container ID and the peer's address. `name` is a name that was already known when the connection began.
   */
  resolved?: { container: string; address: string; isHost: boolean; name?: string };
  /** If the peer is a DNS name: the address that it resolved to, written as a peer. */
  address?: string;
  /** The host of plain HTTP requests to a host or an external address, without its port. */
  host?: string;
  /** Set if the rules allow every request for that host, as a name in a label does on port 80. */
  allowsHost?: true;
  /** Set if L7 rules apply to the connection. Only its requests then show what was allowed, not the connection itself. */
  hasRequestRules?: true;
  /**
   * The TLS filters that apply to the connection. For names that they intercept, only the requests show what was
   * allowed.
   */
  tlsFilters?: TlsFilter[];
}

export interface SeenConnection extends ConnectionEnds {
  direction: 'ingress' | 'egress';
  /** The IANA protocol number. */
  protocol: number;
  /** Port of the server. */
  port: number;
  /** The start of the last such connection, in milliseconds since 1970. */
  lastSeen: number;
  /** Set if the peer is a DNS name that was only looked up, because the connections to it went to a container. */
  isLookup?: true;
  /** Set if the peer is a DNS server that is not configured for the container: whether its answer had addresses. */
  foreignAnswer?: 'addresses' | 'other';
  /** Rules that allow the requests that were seen. */
  requests?: { http?: HttpRule[]; kafka?: KafkaRule[] };
  /** The SNI, if these requests were inside TLS. */
  serverName?: string;
}

/** Returns a connection for each DNS name of the peer. The results no longer depend on the container or on its rules. */
export type WithNames = (seen: SeenConnection) => SeenConnection[];

/**
 * The time before which there is no data, and why: the query wanted no more (`asked`), the history began then
 * (`started`), or older data was deleted for its age (`expired`) or for lack of room (`evicted`).
 */
export interface Coverage {
  since: number;
  reason: 'asked' | 'started' | 'expired' | 'evicted';
}
