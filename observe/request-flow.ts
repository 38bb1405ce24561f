/** Turns a request that a proxy has decided on into a flow with names, labels, reason and rule. */
import type { api } from '../base/core/index.ts';
import { CtState, DropReason } from '../bpf/index.ts';
import { type HttpRequest, kafkaApiName } from '../policy/index.ts';
import type { RequestEvent } from './event.ts';
import { encryptionField, type FlowNames, toFlowPeer } from './flow.ts';
import { type FlowKind, assembleFlow, type Occurrence, occurrenceAt } from './occurrence.ts';
import { PASSED } from './summary.ts';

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

function toFlowHttp({ kind, method, path, host, headers }: HttpRequest, event: RequestEvent): api.FlowHttp {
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
  return http;
}

export function requestFlow(event: RequestEvent, names: FlowNames): api.Flow {
  return assembleFlow(requestKind(event, names), requestOccurrence(event));
}

export function requestOccurrence({ time, sourcePort, request, latencyMs }: RequestEvent): Occurrence {
  return occurrenceAt(time, sourcePort, request.kind === 'http' ? request.path : undefined, latencyMs);
}

/** A field of the event that it reads must be compared in `isSameRequestKind`. */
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
    reason: reason ?? (isAllowed ? PASSED : names.dropReason(DropReason.DROP_POLICY)),
    reasonCode: isAllowed ? 0 : DropReason.DROP_POLICY,
    direction,
    source,
    destination,
    protocol: 'TCP',
    request,
    ctState: 'established',
    rule,
    ruleLabels: rule === 0 ? [] : names.ruleLabels(rule, revision),
    policyRevision: revision,
    length: 0,
    interface: '',
  };
  const policyLog = rule === 0 ? undefined : names.ruleLog(rule, revision);
  if (policyLog !== undefined) flow.policyLog = policyLog;
  return Object.assign(flow, encryptionField([source, destination], names));
}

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
    protocol: 6,
    ctState: CtState.CT_ESTABLISHED,
    service: '::',
  };
}
