/**
 * Formats an event for `weir monitor`, as one line in the style of Cilium's monitor. A line starts with `xx` for a drop
 * or a denied request, `->` for a forwarded packet or request, `Policy verdict` for the policy's decision on a
 * connection, and `!!` for lost events.
 */
import { inCluster, isUnmatched, printable } from '../../base/command/index.ts';
import type { api } from '../../base/core/index.ts';

export interface LineOptions {
  /** Omits names. */
  numeric: boolean;
  /** Adds lines with time, interface, labels and policy revision. */
  verbose: boolean;
}

/**
 * Returns the first of these that a peer has: a DNS name, a container's name ("web-1", or "web-1 of service web"), a
 * service's name, the name of a reserved identity ("world"), its address. `inCluster` appends "@CLUSTER" for a peer in
 * another cluster of a mesh.
 */
function peerName(peer: api.FlowPeer): string {
  const { containerName, serviceName, dnsNames = [], labels, ip } = peer;
  if (peer.hidden) return 'world, hidden by Docker';
  const reserved = labels.find((label) => label.startsWith('reserved:'));
  const [dnsName, ...others] = dnsNames;
  if (dnsName !== undefined) return others.length === 0 ? dnsName : `${dnsName} and others`;
  const name = inCluster(containerName ?? reserved?.slice('reserved:'.length) ?? ip, peer);
  if (serviceName === undefined) return name;
  return containerName === undefined ? `service ${serviceName}` : `${name} of service ${serviceName}`;
}

function identities({ source, destination }: api.Flow, numeric: boolean): string {
  const numbers = `identity ${source.identity}->${destination.identity}`;
  return numeric ? numbers : `${numbers} (${peerName(source)}->${peerName(destination)})`;
}

/**
 * Returns the destination endpoint, or the source endpoint if the destination is not an endpoint on this host. "to
 * endpoint 0" means that neither is.
 */
function endpointText({ source, destination }: api.Flow): string {
  if (destination.endpointId !== undefined) return `to endpoint ${destination.endpointId}`;
  return source.endpointId === undefined ? 'to endpoint 0' : `from endpoint ${source.endpointId}`;
}

/** Names the deciding rule. Rule 0 means that none matched; `ruleLabels` then has what turned on default deny. */
function ruleText(flow: api.Flow): string {
  const { rule, ruleLabels } = flow;
  if (rule === 0) return ruleLabels.length === 0 ? '' : `, default deny by ${ruleLabels.join(' and ')}`;
  const name = ruleLabels.length === 0 ? `rule ${rule}` : `rule ${rule} (${ruleLabels.join(' ')})`;
  return flow.verdict !== 'allowed' && isUnmatched(flow) ? `, no match in ${name}` : `, ${name}`;
}

/** The name in a line for each observation point. A flow of the type `trace` has its point in `reason`. */
const POINT_NAMES: Partial<Record<string, string>> = {
  'to-endpoint': 'endpoint',
  'to-host': 'host',
  'to-stack': 'stack',
  'to-overlay': 'overlay',
  'to-network': 'network',
};

/** Returns "-> endpoint 12" for the observation point "to-endpoint". */
function observationPoint({ reason, destination: { endpointId } }: api.Flow): string {
  const point = POINT_NAMES[reason] ?? reason;
  return `-> ${point}${point === 'endpoint' && endpointId !== undefined ? ` ${endpointId}` : ''}`;
}

function action({ verdict, reason }: api.Flow): string {
  if (verdict === 'allowed') return `allow, match ${reason}`;
  return `${verdict === 'audited' ? 'audit' : 'deny'}, ${reason}`;
}

/** Returns " (last: web, stopped 12 s ago)" if the destination is the address of a container that has stopped. */
function lastContainerText({ time, destination: { lastContainer } }: api.Flow): string {
  if (lastContainer === undefined) return '';
  const seconds = Math.max(0, Math.round((Date.parse(time) - Date.parse(lastContainer.stoppedAt)) / 1000));
  return ` (last: ${lastContainer.name}, stopped ${duration(seconds)} ago)`;
}

function duration(seconds: number): string {
  if (seconds < 120) return `${seconds} s`;
  return seconds < 7200 ? `${Math.round(seconds / 60)} min` : `${Math.round(seconds / 3600)} h`;
}

function requestLine(flow: api.Flow, peers: string): string {
  const { verdict, request } = flow;
  const start = `${verdict === 'denied' ? 'xx' : '->'} Request ${request?.kind} ${endpointText(flow)}, ${peers}`;
  const decision = verdict === 'allowed' ? 'allow' : action(flow);
  return `${start}, ${flow.direction}, action ${decision}: ${flow.summary}${ruleText(flow)}`;
}

function body(flow: api.Flow, { numeric }: LineOptions): string {
  const peers = identities(flow, numeric);
  switch (flow.type) {
    case 'drop':
      return `xx drop (${flow.reason}${lastContainerText(flow)}) flow ${endpointText(flow)}, ${peers}: ${flow.summary}${ruleText(flow)}`;
    case 'trace':
      return `${observationPoint(flow)}, ${peers} state ${flow.ctState} interface ${flow.interface}: ${flow.summary}`;
    case 'policy-verdict':
      return `Policy verdict flow ${endpointText(flow)}, ${peers}, ${flow.direction}, action ${action(flow)}: ${flow.summary}${ruleText(flow)}`;
    case 'dns':
    case 'l7':
      return requestLine(flow, peers);
  }
}

function details(flow: api.Flow): string[] {
  const labels = (peer: api.FlowPeer): string => peer.labels.join(' ') || '-';
  const packet = ` interface ${flow.interface} length ${flow.length} state ${flow.ctState}`;
  const encrypted = flow.encrypted === true ? ' encrypted' : '';
  const headers = flow.request?.kind === 'http' ? (flow.request.headers ?? []) : [];
  return [
    `    ${flow.time} ${flow.direction}${flow.type === 'l7' ? '' : packet}${encrypted}`,
    ...headers.map((header) => `    header ${header}`),
    `    from ${labels(flow.source)}`,
    `    to ${labels(flow.destination)}`,
    `    policy revision ${flow.policyRevision}${flow.policyLog === undefined ? '' : `, log "${flow.policyLog}"`}`,
  ];
}

export function monitorLine(record: api.MonitorRecord, options: LineOptions): string {
  if (record.type === 'lost') return `!! ${record.count} events lost: the reader is too slow\n`;
  const hint = record.hint === undefined ? '' : `; hint: ${record.hint}`;
  const lines = [body(record, options) + hint, ...(options.verbose ? details(record) : [])];
  return lines.map((line) => `${printable(line)}\n`).join('');
}
