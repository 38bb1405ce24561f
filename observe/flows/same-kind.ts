/**
 * Decides whether two events are so similar that their flows can share one cached "kind". A kind is the part of a flow
 * with all names and labels, which is too slow to build for each of thousands of events a second (recent-kinds.ts).
 *
 * Two events can share it if they differ only in time, ports, HTTP path and latency. If a field were not compared here,
 * a flow would show the value of an earlier event. The hashes choose the cell in the cache; they need not cover every
 * field.
 */
import { isDeepStrictEqual } from 'node:util';
import { WEB_PORTS } from '../../base/core/index.ts';
import { DropReason } from '../../bpf/index.ts';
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

export function packetHash(event: FlowEvent): number {
  const { pid = 0, protocol, reason, direction, rule } = event;
  const decision = Math.imul(rule + deniedWebPort(event), 0x85eb_ca6b) ^ (reason << 2) ^ direction;
  return (pid << 16) ^ (protocol << 10) ^ decision;
}

/**
 * Returns the destination port if it is a web port (80, 443 or 8443) and no rule has allowed the packet, and else 0.
 * Events with different ports normally share a kind. These must not, because the `ruleLabels` of their flows can depend
 * on the port (`proxyDenial` in flow.ts).
 */
function deniedWebPort({ reason, destinationPort }: FlowEvent): number {
  return reason === DropReason.DROP_POLICY && WEB_PORTS.includes(destinationPort) ? destinationPort : 0;
}

export function requestHash({ request, status = 0, rule }: RequestEvent): number {
  return (rule << 17) ^ (requestAction(request) << 10) ^ status;
}

/** Returns a cheap number for what a request does, only for the hash. */
function requestAction(request: Request): number {
  if (request.kind === 'tls') return request.serverName.length;
  return request.kind === 'kafka' ? request.apiKey : request.method.length ^ request.method.charCodeAt(0);
}

export function hasSameEnds(a: EventEnds, b: EventEnds): boolean {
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
    deniedWebPort(a) === deniedWebPort(b) &&
    a.audit === b.audit &&
    a.proxied === b.proxied &&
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
    a.domain === b.domain &&
    a.dnsName === b.dnsName &&
    a.blockList === b.blockList &&
    a.searchDomain === b.searchDomain
  );
}

/** Whether two packets have the same sending process, interface, service address and encryption. */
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

/** Compares two requests without their paths. HTTP requests with recorded headers never count as the same. */
function isSameRequest(a: Request, b: Request): boolean {
  if (a.kind === 'tls') return b.kind === 'tls' && a.serverName === b.serverName;
  if (a.kind === 'http')
    return (
      b.kind === 'http' &&
      a.method === b.method &&
      a.host === b.host &&
      isSameBody(a.body, b.body) &&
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

/** Compares two bodies. It tries `===` first, because most requests have none and the deep comparison is slow. */
function isSameBody(a: object | undefined, b: object | undefined): boolean {
  return a === b || isDeepStrictEqual(a, b);
}

export function isSameList(a: readonly string[] | undefined, b: readonly string[] | undefined): boolean {
  return a === b || (a !== undefined && a.length === b?.length && a.every((item, at) => item === b[at]));
}
