/** Short texts for the parts of a flow. */
import type { api } from '../../base/index.ts';
import { refusedName } from './party.ts';
import type { Answers } from './tally.ts';

export const DNS_PORT = 53;

export type Outcome = 'allowed' | 'denied' | 'audited';

export function outcomeOf({ verdict }: api.Flow): Outcome {
  if (verdict === 'audited') return verdict;
  return verdict === 'dropped' || verdict === 'denied' ? 'denied' : 'allowed';
}

export function portText(port: number, protocol: string): string {
  return protocol === 'TCP' ? String(port) : `${port}/${protocol.toLowerCase()}`;
}

export function portOf(flow: api.Flow): string {
  const { protocol, destination } = flow;
  if (refusedName(flow) !== undefined) return 'DNS';
  if (destination.port === undefined) return protocol;
  return portText(destination.port, protocol);
}

/** Returns the request or query of a flow; empty if it has none. */
export function requestOf({ request, dns, dnsName, icmp }: api.Flow): string {
  if (request?.kind === 'http') return `${request.method} ${request.path}`;
  if (request?.kind === 'kafka') return `${request.apiKey} ${request.topics.join(', ')}`;
  if (request?.kind === 'tls') return `TLS ${request.serverName}`;
  return dns === undefined ? (dnsName ?? icmp?.name ?? '') : `${dns.type} ${dns.query}`;
}

/** Whether the proxy has refused a request, or it has failed, whatever the rules say. */
export function hasProxyReason({ type, reason }: api.Flow): boolean {
  return type === 'l7' && reason !== 'L7' && reason !== 'Policy denied';
}

export function detailOf(flow: api.Flow): string {
  const answer = flow.request?.kind === 'http' ? flow.request.status : flow.dns?.addresses.join(', ');
  const request = requestOf(flow) + (answer ? ` → ${answer}` : '');
  const { serverName, secrets = [], mismatches = [] } = flow.request?.kind === 'http' ? flow.request : {};
  return [
    request,
    serverName === undefined ? '' : `HTTPS ${serverName}`.trim(),
    ...secrets.map((name) => `secret ${name}`),
    ...mismatches.map((name) => `header ${name} does not match`),
    outcomeOf(flow) !== 'allowed' || hasProxyReason(flow) ? flow.reason : '',
  ]
    .filter(Boolean)
    .join(' · ');
}

/** Returns a label of a rule without the key that marks rules from labels and options. */
export const ruleName = (label: string): string => label.replace(/^weir:from=/, '');

export function clockOf(ms: number): string {
  return new Date(ms).toTimeString().slice(0, 8);
}

export function rateText(perSecond: number): string {
  if (perSecond === 0) return 'idle';
  if (perSecond < 1) return `${Math.max(1, Math.round(perSecond * 60))}/min`;
  return perSecond < 1000 ? `${Math.round(perSecond)}/s` : `${(perSecond / 1000).toFixed(1)}k/s`;
}

export function counted(count: number, noun: string): string {
  return `${count.toLocaleString('en')} ${noun}${count === 1 ? '' : 's'}`;
}

/** The limit is that of the alert in examples/monitoring. */
export const isFailing = ({ count, errors }: Answers): boolean => errors > count * 0.05;

export const errorText = ({ count, errors }: Answers): string =>
  `${Math.round((errors / count) * 100)}% errors`;

export function latencyText(ms: number): string {
  if (ms < 1) return 'under 1 ms';
  return ms < 1000 ? `${Math.round(ms)} ms` : `${(ms / 1000).toFixed(1)} s`;
}
