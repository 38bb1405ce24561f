/**
 * The raw events from which the agent makes flows. There are three types: packets from the eBPF datapath, requests from
 * the L7 proxies, and DNS queries. The tables at the end give names to the numbers in a datapath event.
 *
 * Events have numbers instead of names. The endpoint 0 means any end that is not a container on this host.
 */
import { CtState, type Event, ObservationPoint, PolicyDirection, PolicyMatch } from '../bpf/index.ts';
import type { api } from '../base/core/index.ts';
import type { Direction, Request } from '../policy/index.ts';

/** A record of the event ring buffer; `time` is CLOCK_MONOTONIC in nanoseconds. */
export interface FlowEvent extends Omit<Event, 'generation'> {
  /** Policy revision at the time of the event. */
  revision: number;
  /** The name that the client had last resolved to the server's address when the connection began. */
  domain?: string | undefined;
  /** The name in a DNS query that the agent has refused. */
  dnsName?: string;
  /** The block list that has `dnsName`. */
  blockList?: string;
  /** The client's search domain with which `dnsName` ends. */
  searchDomain?: string | undefined;
}

/** The addresses of a connection, with their identities and endpoint numbers. */
export type EventEnds = Pick<
  FlowEvent,
  `${'source' | 'destination'}${'' | 'Port' | 'Endpoint' | 'Identity'}`
>;

/** A request that a proxy has decided on. The source is the client. */
export interface RequestEvent extends EventEnds, Pick<FlowEvent, 'rule' | 'revision'> {
  /** The time in milliseconds since 1970. */
  time: number;
  request: Request;
  verdict: 'allowed' | 'denied' | 'audited';
  direction: Direction;
  /** Why the request was refused or has failed, whatever the rules say. */
  reason?: string | undefined;
  protocol?: string | undefined;
  /** HTTP status or Kafka error code. */
  status?: number | undefined;
  latencyMs?: number | undefined;
  /** The SNI, set only for a request inside TLS. */
  serverName?: string | undefined;
  /** Names of the secrets that the proxy has put into the request. */
  secrets?: string[] | undefined;
  /** Names of the headers that did not match a rule with the action LOG. */
  mismatches?: string[] | undefined;
}

/** A DNS query of a container, with its answer. */
export interface DnsEvent {
  /** The time in milliseconds since 1970. */
  time: number;
  /** The same time on the clock of `FlowEvent`. Milliseconds cannot order an answer and the connection after it. */
  monotonicTime?: bigint;
  client: { address: string; port: number };
  server: { address: string; port: number };
  /** The IANA protocol number: 6 (TCP) or 17 (UDP). */
  protocol: number;
  dns: api.FlowDns;
}

/** Where a traced packet was going. A trace event has this number in `reason`. */
export const OBSERVATION_POINTS: Record<number, string> = {
  [ObservationPoint.TRACE_TO_ENDPOINT]: 'to-endpoint',
  [ObservationPoint.TRACE_TO_HOST]: 'to-host',
  [ObservationPoint.TRACE_TO_STACK]: 'to-stack',
  [ObservationPoint.TRACE_TO_OVERLAY]: 'to-overlay',
  [ObservationPoint.TRACE_TO_NETWORK]: 'to-network',
};

/** What a policy map entry matched on, named as in Cilium's monitor. */
export const POLICY_MATCHES: Record<number, string> = {
  [PolicyMatch.MATCH_NONE]: 'none',
  [PolicyMatch.MATCH_L3]: 'L3-Only',
  [PolicyMatch.MATCH_L3_L4]: 'L3-L4',
  [PolicyMatch.MATCH_L4]: 'L4-Only',
  [PolicyMatch.MATCH_ALL]: 'all',
  [PolicyMatch.MATCH_L3_PROTO]: 'L3-Proto',
  [PolicyMatch.MATCH_PROTO]: 'Proto-Only',
};

/** How a packet relates to its connection. `related` is an ICMP error about it. */
export const CT_STATES: Record<number, api.Flow['ctState']> = {
  [CtState.CT_NEW]: 'new',
  [CtState.CT_ESTABLISHED]: 'established',
  [CtState.CT_REPLY]: 'reply',
  [CtState.CT_RELATED]: 'related',
  [CtState.CT_COPY]: 'new',
};

export const DIRECTIONS: Record<number, api.Flow['direction']> = {
  [PolicyDirection.DIRECTION_INGRESS]: 'ingress',
  [PolicyDirection.DIRECTION_EGRESS]: 'egress',
};
