/** Turns a raw datapath event into a flow with names, labels, reason and rule. */
import type { api } from '../base/index.ts';
import { CtState, DropReason, EventType } from '../bpf/index.ts';
import { CT_STATES, DIRECTIONS, DROP_NAME_LIMIT, OBSERVATION_POINTS, POLICY_MATCHES } from './event.ts';
import type { EventEnds, FlowEvent } from './event.ts';
import { hasPorts, icmpName, isIcmp, protocolName, tcpFlagNames } from './protocol.ts';

/** Resolves the numbers of an event to names, as they are on this host now. Called once per event that has a subscriber. */
export interface FlowNames {
  /** Returns the container name of an endpoint or, if `endpoint` is 0, of an address. */
  containerName(endpoint: number, address: string): string | undefined;
  /** Returns the service that has an address. */
  serviceName(address: string): string | undefined;
  /** Returns the DNS names that have resolved to an external address. */
  dnsNames(address: string): readonly string[];
  /** Returns the container that had an unused address last. */
  lastContainer(address: string): api.LastContainer | undefined;
  identityLabels(identity: number): string[];
  ruleLabels(rule: number, revision: number): string[];
  /** Returns the origins of the labels and network options that turn on default deny for an identity. */
  defaultDeny(identity: number, direction: 'ingress' | 'egress'): string[];
  /** Returns the log text that the rule attaches to its flows. */
  ruleLog(rule: number, revision: number): string | undefined;
  interfaceName(ifindex: number): string;
  dropReason(code: number): string;
  /** Returns the wall time of an event, see `WallClock.format`. */
  time(ns: bigint): string;
}

/** Replaces the labels of the world, which the datapath reports as the identity of an unused address. */
function unusedAddress(event: FlowEvent, names: FlowNames): Partial<api.FlowPeer> {
  const lastContainer = names.lastContainer(event.destination);
  return { labels: [], ...(lastContainer && { lastContainer }) };
}

type Packet = EventEnds & Pick<FlowEvent, 'protocol' | 'ctState' | 'service'>;

export function peerOf(event: Packet, side: 'source' | 'destination', names: FlowNames): api.FlowPeer {
  const endpoint = side === 'source' ? event.sourceEndpoint : event.destinationEndpoint;
  const identity = side === 'source' ? event.sourceIdentity : event.destinationIdentity;
  const ip = event[side];
  const containerName = names.containerName(endpoint, ip);
  const dnsNames = names.dnsNames(ip);
  const isServer = side === (event.ctState === CtState.CT_REPLY ? 'source' : 'destination');
  const serviceName = isServer ? (names.serviceName(event.service) ?? names.serviceName(ip)) : undefined;
  return {
    ip,
    ...(hasPorts(event.protocol) && { port: side === 'source' ? event.sourcePort : event.destinationPort }),
    identity,
    labels: names.identityLabels(identity),
    ...(endpoint !== 0 && { endpointId: endpoint }),
    ...(containerName !== undefined && { containerName }),
    ...(serviceName !== undefined && { serviceName }),
    ...(dnsNames.length > 0 && { dnsNames: [...dnsNames] }),
  };
}

type Outcome = Pick<api.Flow, 'type' | 'verdict' | 'reason' | 'reasonCode'>;

function outcomeOf(event: FlowEvent, names: FlowNames): Outcome {
  const code = event.reason;
  if (event.type === EventType.EVENT_DROP) {
    const reason = code === DROP_NAME_LIMIT ? 'Too many addresses of DNS names' : names.dropReason(code);
    return { type: 'drop', verdict: 'dropped', reason, reasonCode: code };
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
  if (!isDenied || event.ctState === CtState.CT_REPLY) return [];
  return DIRECTIONS[event.direction] === 'egress'
    ? names.defaultDeny(event.sourceIdentity, 'egress')
    : names.defaultDeny(event.destinationIdentity, 'ingress');
}

export function hostPort(address: string, port: number | undefined): string {
  if (port === undefined) return address;
  return address.includes(':') ? `[${address}]:${port}` : `${address}:${port}`;
}

/** Returns "10.11.13.37:4242 -> 10.11.101.61:80 tcp SYN", the format of Cilium's monitor. */
function summarize(
  flow: Pick<api.Flow, 'source' | 'destination' | 'protocol' | 'tcpFlags' | 'icmp' | 'dnsName'>,
): string {
  const { source, destination } = flow;
  const protocol =
    flow.icmp === undefined
      ? flow.protocol.toLowerCase()
      : `${flow.protocol.toLowerCase()} ${flow.icmp.name}`;
  const flags =
    flow.tcpFlags === undefined || flow.tcpFlags.length === 0 ? '' : ` ${flow.tcpFlags.join(', ')}`;
  const name = flow.dnsName === undefined ? '' : ` ${flow.dnsName}`;
  const ends = `${hostPort(source.ip, source.port)} -> ${hostPort(destination.ip, destination.port)}`;
  // an address in a DNS answer has no protocol
  return name !== '' && source.port === undefined ? ends + name : `${ends} ${protocol}${flags}${name}`;
}

/** Returns the flow of an event. */
export function enrich(event: FlowEvent, names: FlowNames): api.Flow {
  const packet = {
    source: peerOf(event, 'source', names),
    destination: {
      ...peerOf(event, 'destination', names),
      ...(event.type === EventType.EVENT_DROP &&
        event.reason === DropReason.DROP_STALE_OR_UNROUTABLE &&
        unusedAddress(event, names)),
    },
    protocol: protocolName(event.protocol),
    ...(event.protocol === 6 && { tcpFlags: tcpFlagNames(event.tcpFlags) }),
    ...(event.dnsName !== undefined && { dnsName: event.dnsName }),
    ...(isIcmp(event.protocol) && {
      icmp: { type: event.icmpType, code: event.icmpCode, name: icmpName(event.protocol, event.icmpType) },
    }),
  };
  const policyLog = event.rule === 0 ? undefined : names.ruleLog(event.rule, event.revision);
  return {
    time: names.time(event.time),
    ...outcomeOf(event, names),
    direction: DIRECTIONS[event.direction] ?? 'unknown',
    ...packet,
    ctState: CT_STATES[event.ctState] ?? 'new',
    rule: event.rule,
    ruleLabels:
      event.rule === 0 ? defaultDenyLabels(event, names) : names.ruleLabels(event.rule, event.revision),
    ...(policyLog !== undefined && { policyLog }),
    policyRevision: event.revision,
    length: event.length,
    interface: names.interfaceName(event.ifindex),
    summary: summarize(packet),
  };
}
