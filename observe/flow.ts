/**
 * Turns an event of the eBPF datapath into a flow. An event has only addresses and numbers. The flow adds what a user
 * needs to understand it: the names and labels of both ends, the reason, and the deciding rule.
 *
 * A flow is built from two parts, to save work (occurrence.ts). Its "kind" has all names, and is shared by similar
 * flows. Its "occurrence" has the time and the source port.
 *
 * Among the numbers, the endpoint 0 means any end that is not a container on this host. Rule 0 means that no rule has
 * matched.
 */
import { type api, HTTPS_PORT, TCP } from '../base/core/index.ts';
import { CtState, DropReason, EventType } from '../bpf/index.ts';
import { labelledCluster, isMeshIdentity, RESERVED } from '../base/identity/index.ts';
import { CT_STATES, DIRECTIONS, OBSERVATION_POINTS, POLICY_MATCHES } from './event.ts';
import type { EventEnds, FlowEvent } from './event.ts';
import { type FlowKind, assembleFlow, type Occurrence } from './occurrence.ts';
import { hasPorts, icmpName, isIcmp, protocolName, tcpFlagNames } from './protocol.ts';

const NO_LABELS: string[] = [];

/** A container of this host, of another one, or of another cluster. */
export interface FlowContainer extends Pick<
  api.FlowPeer,
  'node' | 'cluster' | 'composeProject' | 'composeService'
> {
  name: string;
  identity: number;
  labels: string[];
}

/** Resolves the numbers of an event to names, as they are on this host now. Callers do not change the results. */
export interface FlowNames {
  /** Returns the container of an endpoint or, if `endpoint` is 0, of an address. It may have just ended. */
  container(endpoint: number, address: string, identity: number): FlowContainer | undefined;
  /** Returns the numbers that the datapath has for an address. `endpoint` is 0 if it is not one of this host. */
  partyAt(address: string): { endpoint: number; identity: number };
  /** Whether a client of an endpoint, which has the identity of the world at this address, is hidden by Docker. */
  isHidden?(address: string, server: number): boolean;
  /** Whether an address is on another host, to which the path is encrypted. */
  isEncrypted(address: string): boolean;
  /** Returns the service that has an address. */
  serviceName(address: string): string | undefined;
  /**
   * Returns the DNS names that have resolved to an external address, starting with those that the endpoint `client`
   * queried. If `used` is one of those, it is the first.
   */
  dnsNames(address: string, client: number, used?: string): string[];
  /** Returns those names of an address that the endpoint `client` has resolved itself; undefined if it is not known. */
  ownNames?(address: string, client: number): string[] | undefined;
  /** Returns the value for an event's `domain`. Call it once for each event, in their order. */
  domainOf?(event: FlowEvent): string | undefined;
  /** Describes the process of an event, with its program and its parent if these are known. */
  process?(pid: number, command: string): api.FlowProcess;
  /** Returns the process of an endpoint's container that has last asked for a name. */
  askerOf?(endpoint: number, name: string): { pid: number; command: string } | undefined;
  /** Returns the last container that had an address which is now unused. */
  lastContainer(address: string): api.LastContainer | undefined;
  identityLabels(identity: number, address?: string): string[];
  ruleLabels(rule: number, revision: number): string[];
  /**
   * Returns the origins of the labels and network options that turn on default deny for an identity. An origin is a text
   * that tells the user where a rule was declared.
   */
  defaultDeny(identity: number, direction: 'ingress' | 'egress'): string[];
  /**
   * Returns the origins of the `weir.egress-deny` entry that matches a name on a TCP port. The proxy would deny the name
   * even if a rule allowed the port.
   */
  proxyDenial(identity: number, name: string, port: number): string[];
  /** Returns the log text that the rule attaches to its flows. */
  ruleLog(rule: number, revision: number): string | undefined;
  interfaceName(ifindex: number): string;
  dropReason(code: number): string;
  /** Returns the time of an event in nanoseconds since 1970. */
  wallTime(ns: bigint): bigint;
}

/** Describes an address that no container has now: without labels, and with the container that had it last. */
function unusedAddress(peer: api.FlowPeer, names: FlowNames): api.FlowPeer {
  const lastContainer = names.lastContainer(peer.ip);
  return { ...peer, labels: [], ...(lastContainer && { lastContainer }) };
}

type Socket = { address: string; port: number };
type Packet = EventEnds & Pick<FlowEvent, 'protocol' | 'ctState' | 'service' | 'domain'>;

function namedPeer(ip: string, endpoint: number, identity: number, names: FlowNames): api.FlowPeer {
  const container = names.container(endpoint, ip, identity);
  // The identity of a stopped container may be deleted already, so prefer the container's own labels.
  const labels = container?.identity === identity ? container.labels : names.identityLabels(identity, ip);
  const peer: api.FlowPeer = { ip, identity, labels };
  if (endpoint !== 0) peer.endpointId = endpoint;
  const cluster =
    container === undefined && isMeshIdentity(identity) ? labelledCluster(labels) : container?.cluster;
  if (cluster !== undefined) peer.cluster = cluster;
  if (container === undefined) return peer;
  peer.containerName = container.name;
  if (container.node !== undefined) peer.node = container.node;
  if (container.composeProject !== undefined) peer.composeProject = container.composeProject;
  if (container.composeService !== undefined) peer.composeService = container.composeService;
  return peer;
}

/** Returns the ends of an event that the datapath has not reported, so that only its addresses are known. */
export function endsAt(client: Socket, server: Socket, names: Pick<FlowNames, 'partyAt'>): EventEnds {
  const [from, to] = [names.partyAt(client.address), names.partyAt(server.address)];
  return {
    source: client.address,
    sourcePort: client.port,
    sourceEndpoint: from.endpoint,
    sourceIdentity: from.identity,
    destination: server.address,
    destinationPort: server.port,
    destinationEndpoint: to.endpoint,
    destinationIdentity: to.identity,
  };
}

/** Returns the field `encrypted` for a flow that the datapath has not reported. */
export function encryptionField(
  ends: readonly api.FlowPeer[],
  names: FlowNames,
): Pick<api.Flow, 'encrypted'> {
  const isRemoteContainer = ({ endpointId, containerName }: api.FlowPeer): boolean =>
    endpointId === undefined && containerName !== undefined;
  return ends.some((end) => isRemoteContainer(end) && names.isEncrypted(end.ip)) ? { encrypted: true } : {};
}

/** The address of a hidden client is that of the gateway or of a container, but the rules for these do not apply to it. */
function hiddenClient(event: Packet, isSource: boolean, names: FlowNames): api.FlowPeer | undefined {
  const identity = isSource ? event.sourceIdentity : event.destinationIdentity;
  if (identity !== RESERVED.world) return undefined;
  const [ip, server] = isSource
    ? [event.source, event.destinationEndpoint]
    : [event.destination, event.sourceEndpoint];
  return names.isHidden?.(ip, server)
    ? { ip, identity, labels: names.identityLabels(identity), hidden: true }
    : undefined;
}

/** Returns one end of a packet with its names: container, labels, service, or else DNS names. */
export function toFlowPeer(event: Packet, side: 'source' | 'destination', names: FlowNames): api.FlowPeer {
  const isSource = side === 'source';
  const peer =
    hiddenClient(event, isSource, names) ??
    (isSource
      ? namedPeer(event.source, event.sourceEndpoint, event.sourceIdentity, names)
      : namedPeer(event.destination, event.destinationEndpoint, event.destinationIdentity, names));
  if (hasPorts(event.protocol)) peer.port = isSource ? event.sourcePort : event.destinationPort;
  // This is the server: the source of a reply, or the destination of any other packet.
  if (isSource === (event.ctState === CtState.CT_REPLY)) addService(peer, event.service, names);
  if (peer.containerName !== undefined) return peer;
  const dnsNames = names.dnsNames(
    peer.ip,
    isSource ? event.destinationEndpoint : event.sourceEndpoint,
    event.domain,
  );
  if (dnsNames.length > 0) peer.dnsNames = dnsNames;
  return peer;
}

function addService(server: api.FlowPeer, service: string, names: FlowNames): void {
  const name = names.serviceName(service) ?? names.serviceName(server.ip);
  if (name !== undefined) server.serviceName = name;
}

type Outcome = Pick<api.Flow, 'type' | 'verdict' | 'reason' | 'reasonCode'>;

/**
 * Returns the type, verdict and reason of a flow. `event.reason` is a drop reason, or for a trace where the packet went.
 */
function eventOutcome(event: FlowEvent, names: FlowNames): Outcome {
  const code = event.reason;
  if (event.type === EventType.EVENT_DROP) {
    return { type: 'drop', verdict: 'dropped', reason: names.dropReason(code), reasonCode: code };
  }
  if (event.type === EventType.EVENT_TRACE) {
    const reason = OBSERVATION_POINTS[code] ?? `point ${code}`;
    return { type: 'trace', verdict: 'forwarded', reason, reasonCode: 0 };
  }
  if (code !== 0) {
    const verdict = event.audit === 0 ? 'denied' : 'audited';
    return { type: 'policy-verdict', verdict, reason: names.dropReason(code), reasonCode: code };
  }
  const match = POLICY_MATCHES[event.match] ?? `match ${event.match}`;
  return { type: 'policy-verdict', verdict: 'allowed', reason: match, reasonCode: 0 };
}

/** Returns the labels that have caused a denial for which no rule matched. */
function defaultDenyLabels(event: FlowEvent, names: FlowNames): string[] {
  const isDenied = event.reason === DropReason.DROP_POLICY || event.reason === DropReason.DROP_DNS_NAME;
  if (!isDenied || event.ctState === CtState.CT_REPLY) return NO_LABELS;
  if (DIRECTIONS[event.direction] !== 'egress')
    return names.defaultDeny(event.destinationIdentity, 'ingress');
  const ofEntry = denyingLabels(event, names);
  return ofEntry.length > 0 ? ofEntry : names.defaultDeny(event.sourceIdentity, 'egress');
}

/** Returns the labels of the `weir.egress-deny` entry for the server's name. A DNS query has no port, so 443 is assumed. */
function denyingLabels(event: FlowEvent, names: FlowNames): string[] {
  const { dnsName, sourceIdentity } = event;
  if (dnsName !== undefined) return names.proxyDenial(sourceIdentity, dnsName, HTTPS_PORT);
  const [name] =
    event.protocol === TCP ? names.dnsNames(event.destination, event.sourceEndpoint, event.domain) : [];
  return name === undefined ? NO_LABELS : names.proxyDenial(sourceIdentity, name, event.destinationPort);
}

function eventRuleLabels(event: FlowEvent, names: FlowNames): string[] {
  return event.rule === 0 ? defaultDenyLabels(event, names) : names.ruleLabels(event.rule, event.revision);
}

/** Returns the verdict of an event that lets a connection pass. */
export function eventDecision(event: FlowEvent, names: FlowNames): api.FlowDecision {
  return {
    verdict: event.reason === 0 ? 'allowed' : 'audited',
    reason: eventOutcome(event, names).reason,
    rule: event.rule,
    ruleLabels: eventRuleLabels(event, names),
  };
}

function addHeaders(flow: FlowKind, { protocol, tcpFlags, icmpType, icmpCode, ctState }: FlowEvent): void {
  if (ctState === CtState.CT_COPY) flow.broadcast = true;
  if (protocol === TCP) flow.tcpFlags = tcpFlagNames(tcpFlags);
  if (isIcmp(protocol)) flow.icmp = { type: icmpType, code: icmpCode, name: icmpName(protocol, icmpType) };
}

const processOf = ({ pid = 0, command = '' }: FlowEvent, names: FlowNames): api.FlowProcess =>
  names.process?.(pid, command) ?? { pid, command };

const blockReason = ({ dnsName, blockList }: FlowEvent): string =>
  `${dnsName === undefined ? 'Address' : 'Domain'} is on the block list ${blockList}`;

/** Adds the fields that only some flows have. */
function addDetails(flow: FlowKind, event: FlowEvent, names: FlowNames): void {
  const { rule, pid = 0 } = event;
  addHeaders(flow, event);
  if (event.encrypted === 1) flow.encrypted = true;
  if (event.proxied === 1) flow.proxied = true;
  if (pid !== 0) flow.source.process = processOf(event, names);
  if (event.dnsName !== undefined) flow.dnsName = event.dnsName;
  if (event.blockList !== undefined) flow.reason = blockReason(event);
  if (event.searchDomain !== undefined) flow.searchDomain = event.searchDomain;
  const policyLog = rule === 0 ? undefined : names.ruleLog(rule, event.revision);
  if (policyLog !== undefined) flow.policyLog = policyLog;
  if (flow.reasonCode === DropReason.DROP_STALE_OR_UNROUTABLE)
    flow.destination = unusedAddress(flow.destination, names);
}

/**
 * Builds the kind of a packet's flow. Kinds are cached, so every event field that this function reads must also be
 * compared in `isSamePacketKind`. That function ignores the ports, except for a few destination ports.
 */
export function packetKind(event: FlowEvent, names: FlowNames): FlowKind {
  const { type, verdict, reason, reasonCode } = eventOutcome(event, names);
  const flow: FlowKind = {
    type,
    verdict,
    reason,
    reasonCode,
    direction: DIRECTIONS[event.direction] ?? 'unknown',
    source: toFlowPeer(event, 'source', names),
    destination: toFlowPeer(event, 'destination', names),
    protocol: protocolName(event.protocol),
    ctState: CT_STATES[event.ctState] ?? 'new',
    rule: event.rule,
    ruleLabels: eventRuleLabels(event, names),
    policyRevision: event.revision,
    length: event.length,
    interface: names.interfaceName(event.ifindex),
  };
  addDetails(flow, event, names);
  return flow;
}

export function packetOccurrence({ time, sourcePort }: FlowEvent, names: FlowNames): Occurrence {
  return { time: names.wallTime(time), sourcePort, path: undefined, latencyMs: undefined };
}

/** Returns the flow of an event. */
export function enrich(event: FlowEvent, names: FlowNames): api.Flow {
  return assembleFlow(packetKind(event, names), packetOccurrence(event, names));
}
