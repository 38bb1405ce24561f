/**
 * Formats the parts of a flow, and numbers such as rates, bytes and times, as the short texts that the page of `weir
 * ui` shows.
 */
// past the index: the index needs Node.js
import {
  DROP_AUTH_REQUIRED,
  DROP_DNS_NAME,
  DROP_HOST_POLICY_DENIED,
  DROP_HOST_POLICY_DENY,
  DROP_POLICY_DENIED,
  DROP_POLICY_DENY,
  isSpecificReason,
} from '../../base/core/drop-reasons.ts';
import type { api } from '../../base/core/index.ts';
import { lacksRule } from '../../policy/advice/allowance.ts';
import { refusedName } from '../../policy/advice/peers.ts';

export const DNS_PORT = 53;

/** A flow's verdict in the three classes that the page shows. `audited` passed only because of audit mode. */
export type Outcome = 'allowed' | 'denied' | 'audited';

export function flowOutcome({ verdict }: api.Flow): Outcome {
  if (verdict === 'audited') return verdict;
  return verdict === 'dropped' || verdict === 'denied' ? 'denied' : 'allowed';
}

const POLICY_REASONS = new Set([
  DROP_POLICY_DENIED,
  DROP_POLICY_DENY,
  DROP_AUTH_REQUIRED,
  DROP_DNS_NAME,
  DROP_HOST_POLICY_DENIED,
  DROP_HOST_POLICY_DENY,
]);

/** Whether rules have denied or audited a flow, and not a fault such as a malformed packet or request. */
export function isPolicyDenial(flow: api.Flow): boolean {
  return (
    POLICY_REASONS.has(flow.reasonCode) &&
    flowOutcome(flow) !== 'allowed' &&
    (!hasProxyReason(flow) || lacksRule(flow))
  );
}

export function portText(port: number, protocol: string): string {
  return protocol === 'TCP' ? String(port) : `${port}/${protocol.toLowerCase()}`;
}

export function flowPortText(flow: api.Flow): string {
  const { protocol, destination } = flow;
  if (refusedName(flow) !== undefined) return 'DNS';
  if (destination.port === undefined) return protocol;
  return portText(destination.port, protocol);
}

/** Returns the request or query of a flow; empty if it has none. */
export function requestText({ request, dns, dnsName, icmp }: api.Flow): string {
  if (request?.kind === 'http') return `${request.method} ${request.path}`;
  if (request?.kind === 'kafka') return `${request.apiKey} ${request.topics.join(', ')}`;
  if (request?.kind === 'tls') return `TLS ${request.serverName}`;
  return dns === undefined ? (dnsName ?? icmp?.name ?? '') : `${dns.type} ${dns.query}`;
}

/** Returns whether the proxy has refused a request, or the request has failed, for a reason other than the rules. */
export function hasProxyReason({ type, reason }: api.Flow): boolean {
  return type === 'l7' && isSpecificReason(reason);
}

function httpDetails(request: api.FlowHttp): string[] {
  const { serverName, operations = [], bodyProblem = '', secrets = [], mismatches = [] } = request;
  return [
    serverName === undefined ? '' : `HTTPS ${serverName}`.trim(),
    ...operations,
    bodyProblem,
    ...secrets.map((name) => `secret ${name}`),
    ...mismatches.map((name) => `header ${name} does not match`),
  ];
}

export function detailText(flow: api.Flow): string {
  const http = flow.request?.kind === 'http' ? flow.request : undefined;
  const answer = http ? http.status : flow.dns?.addresses.join(', ');
  return [
    requestText(flow) + (answer ? ` → ${answer}` : ''),
    ...(http ? httpDetails(http) : []),
    flowOutcome(flow) !== 'allowed' || hasProxyReason(flow) ? flow.reason : '',
  ]
    .filter(Boolean)
    .join(' · ');
}

/** Returns a label of a rule without the key that marks rules from labels and options. */
export const ruleName = (label: string): string => label.replace(/^weir:from=/, '');

export function clockText(ms: number): string {
  return new Date(ms).toTimeString().slice(0, 8);
}

/** Formats a time, with the day unless it is today. */
export function momentText(ms: number, now: number): string {
  const day = new Date(ms).toDateString();
  return day === new Date(now).toDateString() ? clockText(ms) : `${day.slice(4, 10)} ${clockText(ms)}`;
}

export function rateText(perSecond: number): string {
  if (perSecond < 1) return `${Math.max(1, Math.round(perSecond * 60))}/min`;
  return perSecond < 1000 ? `${Math.round(perSecond)}/s` : `${(perSecond / 1000).toFixed(1)}k/s`;
}

/** These are made once, because `toLocaleString` and `localeCompare` would make them again for each text of a large map. */
const [NUMBERS, NATURAL] = [new Intl.NumberFormat('en'), new Intl.Collator('en', { numeric: true })];

/** Compares texts with numbers in them, so that port 80 comes before port 443. */
export const byNumber = (a: string, b: string): number => NATURAL.compare(a, b);

export function counted(count: number, noun: string): string {
  return `${NUMBERS.format(count)} ${noun}${count === 1 ? '' : 's'}`;
}

const BYTE_UNITS = ['B', 'kB', 'MB', 'GB', 'TB', 'PB'];

export function bytesText(bytes: number): string {
  let [value, unit] = [bytes, 0];
  for (; value >= 999.5 && unit < BYTE_UNITS.length - 1; unit++) value /= 1000;
  if (unit === 0) return `${value > 0 ? Math.max(1, Math.round(value)) : 0} B`;
  return `${value.toFixed(value < 9.95 ? 1 : 0)} ${BYTE_UNITS[unit]}`;
}

export function latencyText(ms: number): string {
  if (ms < 1) return 'under 1 ms';
  return ms < 1000 ? `${Math.round(ms)} ms` : `${(ms / 1000).toFixed(1)} s`;
}
