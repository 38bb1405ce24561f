/**
 * The types of the query and result of `weir policy trace` (trace.ts). A trace sends no packet: it computes whether
 * policy would allow a connection or request, and which rules decide. It evaluates two "sides": the egress policy of
 * the source, and the ingress policy of the destination. A gateway mode, which some fields mention, is Docker's network
 * option that says how other machines reach the containers.
 */
import type { RequestFilter, RequestKind } from '../requests/filter.ts';
import type { ProxyLimits } from '../requests/proxy-limits.ts';
import type { Request, RequestVerdict } from '../requests/request.ts';
import type { Decision, UsedFrontend } from '../resolve/decide.ts';
import type { Direction, Verdict } from '../resolve/entry.ts';
import type { Peer } from '../resolve/isolation.ts';
import type { Resolution } from '../resolve/resolve.ts';
import type { SecretLookup } from '../secret-use.ts';

export interface TracePort {
  /** Destination port, or ICMP type. */
  port: number;
  /** With ANY, the port is allowed if it is for TCP, UDP or SCTP. */
  protocol: 'TCP' | 'UDP' | 'SCTP' | 'ICMP' | 'ICMPv6' | 'ANY';
  /** Where the client has connected to, if weir forwards that to this port. */
  frontend?: UsedFrontend | undefined;
}

/** Whether the traffic between two hosts is encrypted. */
export type Path = 'encrypted' | 'clear';

export interface TraceQuery {
  /**
   * Labels of a container (default source: `container:`), one reserved label such as `reserved:host`, or
   * `cidr:<address>`. Without `weir:network=<name>` the container is on the networks of the other side.
   */
  source: readonly string[];
  destination: readonly string[];
  /** All of these ports must be allowed. Empty: all ports of all protocols must be allowed. */
  dports: readonly TracePort[];
  /** A request to trace on these ports, which must then be TCP ports. */
  request?: Request;
  /** The DNS name by which the client knows a host or a container. Only other addresses have names in their labels. */
  destinationName?: string | undefined;
  /** The SNI of the TLS around an HTTP request. Default: the name of the destination, or else the request's host. */
  serverName?: string;
  /** Looks up a secret. Default: there are no secrets. */
  secretOf?: SecretLookup;
  /** What this host's proxies cannot do. Default: they enforce every rule. */
  proxyLimits?: ProxyLimits;
  /** Network of the destination address. Default: a network that both sides are on, if there is one. */
  destinationNetwork?: string;
  /** Whether all networks of the source are `--internal`. */
  sourceInternal?: boolean;
  /** Whether all networks of the destination are `--internal`. */
  destinationInternal?: boolean;
  /** Whether one side has the gateway mode `isolated`: no connections with hosts. */
  isIsolated?: boolean;
  /** Whether the destination has the gateway mode `nat-unprotected`: all ports count as published. */
  isUnprotected?: boolean;
  /** Whether the destination has the gateway mode `routed`: other networks reach its published ports directly. */
  isRouted?: boolean;
  /** Container ports of the destination that are published on the host. */
  publishedPorts?: readonly TracePort[];
  /** Whether audit mode (PolicyAuditMode) is on for the source: denied traffic is logged and allowed. */
  sourceAudited?: boolean;
  destinationAudited?: boolean;
  /** The only side to evaluate, because another host decides on the other. Default: both. */
  side?: Direction;
  /**
   * Whether the path to the other side's host is encrypted. Default: containers are on this host, and other hosts
   * connect unencrypted.
   */
  path?: Path;
  /**
   * For a port that Docker publishes. `hidden`: the destination cannot see the client. `known`: both ends see each
   * other's identity, whichever networks they are on.
   */
  client?: 'hidden' | 'known' | undefined;
  /** Whether the destination gets a copy of a broadcast or multicast datagram. */
  isCopy?: boolean;
  /** The `--internal` networks, also among Docker's bridges. */
  internalNetworks?: ReadonlySet<string>;
  /** An address of the destination. A weir network knows a container on a bridge only by that. */
  destinationAddress?: string | undefined;
}

/**
 * The verdict of egress or ingress policy. "audited": policy denies it, but PolicyAuditMode lets it pass. "none": no
 * rule applies and the default isolation allows it, or this side has no policy (the host, the world).
 */
export type SideVerdict = 'allowed' | 'denied' | 'audited' | 'none';

export interface TraceMatch {
  direction: Direction;
  /** 1-based position of the rule; 0 for the default isolation. */
  rule: number;
  labels: string[];
  verdict: Verdict;
}

/** A clause of the rules on requests. A request passes a side if a clause of each of its layers matches. */
export interface RequestRule {
  direction: Direction;
  port: number;
  kind: RequestKind;
  /** The position of the layer, counted from 0. */
  layer: number;
  rule: number;
  /** The clause as JSON. */
  match: string;
}

export interface TraceResult {
  /** "redirected": the agent's DNS proxy or the proxy for requests decides on what is sent. */
  verdict: 'allowed' | 'denied' | 'audited' | 'redirected';
  ingress: SideVerdict;
  egress: SideVerdict;
  matched: TraceMatch[];
  /** The rules on requests that apply, if there are any. */
  requestRules?: RequestRule[];
  reason: string;
  /** `reason` without the parts that only say that a side has no policy, if it has such parts. It can be empty. */
  policyReason?: string;
  /** Set if one end is in another cluster, which decides on this direction. */
  otherCluster?: { name: string; direction: Direction };
  /** The verdict for each address of the destination, if it is on several networks. */
  networks?: NetworkVerdict[];
  /** A detailed explanation that lists every rule. */
  lines: string[];
}

export interface NetworkVerdict {
  network: string;
  verdict: TraceResult['verdict'];
  reason: string;
}

/** The verdict on the traced request. */
export interface RequestAnswer extends RequestVerdict {
  /** The query's request, or only its TLS handshake if the proxy sees no more of it. */
  request: Request;
  /** Why it is denied, if not because of its rules alone. */
  cause?: string;
  /** Whether the request is denied even in audit mode. */
  isFinal?: boolean;
  /** What the proxy does with it. Each continues "The proxy …". */
  effects?: string[];
}

export interface RequestDecision {
  filter: RequestFilter;
  /** Set if the proxy intercepts TLS. `secrets` are the secrets of the client's label for this name. */
  intercepted?: { serverName: string; secrets: string[]; problem: string | undefined };
  /** Why this host lets no such connection pass, also in audit mode. */
  refusal?: string;
  /** The request of the query, with its verdict. */
  asked?: RequestAnswer;
}

/** The decision of one side. If L7 rules decide on the query's request, `verdict` and `rule` are from those rules. */
export interface SideDecision extends Decision {
  /** Set if the connection is allowed, and has rules on requests. */
  requests?: RequestDecision;
  /** Set if the connection is denied for the port that the client has used. */
  deniedAt?: UsedFrontend;
}

/** The evaluation of egress policy (subject: the source) or ingress policy (subject: the destination). */
export interface SideTrace {
  direction: Direction;
  subject: Peer;
  peer: Peer;
  /** The subject's map entries; undefined if it has no policy, like the host and the world. */
  resolution: Resolution | undefined;
  /** The labels and network options that turn on default deny. */
  defaultDeny: string[];
  /** One decision for each port of the query. */
  decisions: SideDecision[];
  verdict: SideVerdict;
  /** Whether the source is on the network of the destination address. */
  sameNetwork: boolean;
  /** Whether the traffic is denied because the subject has only `--internal` networks and the peer is external. */
  deniedAsInternal: boolean;
  /** Whether the traffic is denied because the peer is in another cluster, and the subject on no mesh network. */
  isOutsideMesh: boolean;
  /** Published ports, as "<protocol number> <port>". Empty if the source is not another machine. */
  published: ReadonlySet<string>;
  /** Whether PolicyAuditMode is on for the subject. */
  audited: boolean;
  /** The path to the peer's host; undefined if the peer is on this host. */
  path: Path | undefined;
  /** Which ends use one of Docker's own bridges. */
  bridges: BridgePath;
}

/** A port of the query with the IANA protocol numbers to check. */
export interface Probe {
  text: string;
  port: number;
  protocols: number[];
  frontend?: UsedFrontend | undefined;
}

/** Which ends of a connection use one of Docker's own bridges (bridge-path.ts). */
export interface BridgePath {
  /** Whether the connection leaves the source through a bridge. */
  egress: boolean;
  /** Whether it reaches the destination through a bridge. */
  ingress: boolean;
  /** Whether Docker hides the client from the destination. */
  isHidden?: boolean;
  /** Whether it goes from a bridge straight to a weir network, which no rule can allow. */
  isCut?: boolean;
  /** What Docker may still deny. */
  caveat?: string | undefined;
}
