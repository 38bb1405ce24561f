/** Whether two events differ only in their `Occurrence` and their destination port. */
import type { Request } from '../../policy/index.ts';
import type { EventEnds, FlowEvent, RequestEvent } from '../event.ts';

export function isSamePacketKind(a: FlowEvent, b: FlowEvent): boolean {
  return hasSameEnds(a, b) && hasSameDecision(a, b) && hasSameHeaders(a, b) && hasSamePath(a, b);
}

export function isSameRequestKind(a: RequestEvent, b: RequestEvent): boolean {
  return (
    hasSameEnds(a, b) &&
    hasSameOutcome(a, b) &&
    a.protocol === b.protocol &&
    a.serverName === b.serverName &&
    isSameRequest(a.request, b.request)
  );
}

export function packetHash({ pid, protocol, reason, direction, rule }: FlowEvent): number {
  return ((pid ?? 0) << 16) ^ Math.imul(rule, 0x85eb_ca6b) ^ (protocol << 10) ^ (reason << 2) ^ direction;
}

export function requestHash({ request, status = 0, rule }: RequestEvent): number {
  return (rule << 17) ^ (requestAction(request) << 10) ^ status;
}

function requestAction(request: Request): number {
  if (request.kind === 'tls') return request.serverName.length;
  return request.kind === 'kafka' ? request.apiKey : request.method.length ^ request.method.charCodeAt(0);
}

function hasSameEnds(a: EventEnds, b: EventEnds): boolean {
  return (
    a.source === b.source &&
    a.destination === b.destination &&
    a.sourceEndpoint === b.sourceEndpoint &&
    a.sourceIdentity === b.sourceIdentity &&
    a.destinationEndpoint === b.destinationEndpoint &&
    a.destinationIdentity === b.destinationIdentity
  );
}

function hasSameDecision(a: FlowEvent, b: FlowEvent): boolean {
  return (
    a.rule === b.rule &&
    a.revision === b.revision &&
    a.type === b.type &&
    a.reason === b.reason &&
    a.direction === b.direction &&
    a.match === b.match &&
    a.audit === b.audit &&
    a.ctState === b.ctState
  );
}

function hasSameHeaders(a: FlowEvent, b: FlowEvent): boolean {
  return (
    a.length === b.length &&
    a.protocol === b.protocol &&
    a.tcpFlags === b.tcpFlags &&
    a.icmpType === b.icmpType &&
    a.icmpCode === b.icmpCode &&
    a.dnsName === b.dnsName &&
    a.searchDomain === b.searchDomain
  );
}

function hasSamePath(a: FlowEvent, b: FlowEvent): boolean {
  return (
    a.pid === b.pid &&
    a.command === b.command &&
    a.ifindex === b.ifindex &&
    a.service === b.service &&
    a.encrypted === b.encrypted
  );
}

function hasSameOutcome(a: RequestEvent, b: RequestEvent): boolean {
  return (
    a.rule === b.rule &&
    a.revision === b.revision &&
    a.verdict === b.verdict &&
    a.direction === b.direction &&
    a.reason === b.reason &&
    a.status === b.status &&
    (a.latencyMs === undefined) === (b.latencyMs === undefined) &&
    isSameList(a.secrets, b.secrets) &&
    isSameList(a.mismatches, b.mismatches)
  );
}

function isSameRequest(a: Request, b: Request): boolean {
  if (a.kind === 'tls') return b.kind === 'tls' && a.serverName === b.serverName;
  if (a.kind === 'http')
    return (
      b.kind === 'http' &&
      a.method === b.method &&
      a.host === b.host &&
      a.headers.length + b.headers.length === 0
    );
  return (
    b.kind === 'kafka' &&
    a.apiKey === b.apiKey &&
    a.apiVersion === b.apiVersion &&
    a.clientID === b.clientID &&
    isSameList(a.topics, b.topics)
  );
}

function isSameList(a: readonly string[] | undefined, b: readonly string[] | undefined): boolean {
  return a === b || (a !== undefined && a.length === b?.length && a.every((item, at) => item === b[at]));
}
