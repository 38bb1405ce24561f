/**
 * Turns an HTTP or Kafka request, or a TLS handshake, that an L7 proxy has allowed or denied into a flow, with the
 * names and labels of both ends, the reason and the rule. `rule` 0 means that no rule has decided.
 *
 * To save work, a flow has two parts (occurrence.ts). Its "kind" has the names, and is shared by similar requests. Its
 * "occurrence" has the time, source port, path and latency.
 */
import { type api, REASON_PASSED, TCP } from '../base/core/index.ts';
import { CtState, DropReason } from '../bpf/index.ts';
import { type HttpRequest, kafkaApiName, protectLabels } from '../policy/index.ts';
import type { RequestEvent } from './event.ts';
import { encryptionField, type FlowNames, toFlowPeer } from './flow.ts';
import { type FlowKind, assembleFlow, type Occurrence, occurrenceAt } from './occurrence.ts';

function toFlowRequest(event: RequestEvent): api.FlowRequest {
  const { request, status, latencyMs } = event;
  if (request.kind === 'http') return toFlowHttp(request, event);
  if (request.kind === 'tls') return { kind: 'tls', serverName: request.serverName };
  const { kind, apiVersion, clientID, topics } = request;
  const apiKey = kafkaApiName(request.apiKey);
  const error = status === undefined ? {} : { errorCode: status };
  const latency = latencyMs === undefined ? {} : { latencyMs };
  return { kind, apiKey, apiVersion, clientID, topics, ...error, ...latency };
}

function toFlowHttp(
  { kind, method, path, host, headers, body }: HttpRequest,
  event: RequestEvent,
): api.FlowHttp {
  const { protocol, status, latencyMs, serverName, secrets, mismatches } = event;
  const http: api.FlowHttp = { kind, method, path, host };
  if (protocol !== undefined) http.protocol = protocol;
  if (headers.length > 0)
    http.headers = headers.map(([name, value]) => (value === '' ? name : `${name}: ${value}`));
  if (status !== undefined) http.status = status;
  if (latencyMs !== undefined) http.latencyMs = latencyMs;
  if (serverName !== undefined) http.serverName = serverName;
  if (secrets?.length) http.secrets = secrets;
  if (mismatches?.length) http.mismatches = mismatches;
  if (body === undefined) return http;
  if ('problem' in body) return { ...http, bodyProblem: body.problem };
  return { ...http, bodyKind: body.kind, operations: body.operations };
}

export function requestFlow(event: RequestEvent, names: FlowNames): api.Flow {
  return assembleFlow(requestKind(event, names), requestOccurrence(event));
}

export function requestOccurrence({ time, sourcePort, request, latencyMs }: RequestEvent): Occurrence {
  return occurrenceAt(time, sourcePort, request.kind === 'http' ? request.path : undefined, latencyMs);
}

/**
 * Builds the kind of a request's flow. Kinds are cached, so every event field that this function reads must also be
 * compared in `isSameRequestKind`.
 */
export function requestKind(event: RequestEvent, names: FlowNames): FlowKind {
  const { verdict, direction, rule, revision, reason } = event;
  const packet = toPacket(event);
  const [source, destination] = [
    toFlowPeer(packet, 'source', names),
    toFlowPeer(packet, 'destination', names),
  ];
  const request = toFlowRequest(event);
  const isAllowed = verdict === 'allowed';
  const flow: FlowKind = {
    type: 'l7',
    verdict,
    reason: reason ?? (isAllowed ? REASON_PASSED : names.dropReason(DropReason.DROP_POLICY)),
    reasonCode: isAllowed ? 0 : DropReason.DROP_POLICY,
    direction,
    source,
    destination,
    protocol: 'TCP',
    request,
    ctState: 'established',
    rule,
    ruleLabels:
      rule === 0 ? protectionOf(event, [source, destination], names) : names.ruleLabels(rule, revision),
    policyRevision: revision,
    length: 0,
    interface: '',
  };
  const policyLog = rule === 0 ? undefined : names.ruleLog(rule, revision);
  if (policyLog !== undefined) flow.policyLog = policyLog;
  return Object.assign(flow, encryptionField([source, destination], names));
}

/** Returns the labels of `weir protect` if its rules have denied a request, so that advice can point to `weir review`. */
function protectionOf(
  { verdict, direction }: RequestEvent,
  [source, destination]: [api.FlowPeer, api.FlowPeer],
  names: FlowNames,
): string[] {
  if (verdict === 'allowed') return [];
  return protectLabels(
    names.defaultDeny((direction === 'egress' ? source : destination).identity, direction),
  );
}

/** Gives a request the shape of a packet from the client, for `toFlowPeer`. `service: '::'` means that none is known. */
function toPacket(event: RequestEvent): Parameters<typeof toFlowPeer>[0] {
  const { source, sourcePort, sourceEndpoint, sourceIdentity } = event;
  const { destination, destinationPort, destinationEndpoint, destinationIdentity } = event;
  return {
    source,
    sourcePort,
    sourceEndpoint,
    sourceIdentity,
    destination,
    destinationPort,
    destinationEndpoint,
    destinationIdentity,
    protocol: TCP,
    ctState: CtState.CT_ESTABLISHED,
    service: '::',
    domain: requestedName(event),
  };
}

/** Returns the name of the server in a TLS handshake or else in the Host header, spelled as in a DNS answer. */
function requestedName({ request, serverName }: RequestEvent): string | undefined {
  if (request.kind === 'kafka') return undefined;
  const name = request.kind === 'tls' ? request.serverName : serverName || request.host;
  return name.toLowerCase().replace(/\.?(:\d+)?$/, '');
}
