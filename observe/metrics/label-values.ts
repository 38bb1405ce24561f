/**
 * Turns the fields of a flow into the values of metric labels, spelled as in the metrics of Hubble, Cilium's tool for
 * flows. Text that a container chooses, such as an HTTP method, is used only if it is a known or valid value, and
 * becomes `other` otherwise. Each new value of a label creates a series in Prometheus, so a container could otherwise
 * create any number of them.
 */
import { type api, DROP_REASONS } from '../../base/core/index.ts';
import type { FlowKind } from '../occurrence.ts';
import { OTHER } from './series.ts';

/** Returns a function that keeps the listed values, and replaces all others by `other`. */
function oneOf(words: string): (value: string | undefined) => string {
  const known = new Set(words.split(' '));
  return (value) => (value !== undefined && known.has(value) ? value : OTHER);
}

export const protocolOf = oneOf('TCP UDP SCTP ICMPv4 ICMPv6');
export const methodOf = oneOf('GET HEAD POST PUT PATCH DELETE OPTIONS CONNECT TRACE');
export const httpVersionOf = oneOf('HTTP/1.0 HTTP/1.1 HTTP/2 gRPC');
export const queryTypeOf = oneOf('A AAAA ANY CNAME HTTPS MX NS PTR SOA SRV SVCB TXT');

export const TYPES: Record<api.FlowType, string> = {
  drop: 'Drop',
  trace: 'Trace',
  'policy-verdict': 'PolicyVerdict',
  l7: 'L7',
  dns: 'L7',
};

export const VERDICTS: Record<api.Flow['verdict'], string> = {
  forwarded: 'FORWARDED',
  allowed: 'FORWARDED',
  dropped: 'DROPPED',
  denied: 'DROPPED',
  audited: 'AUDIT',
};

const SUBTYPES = { http: 'HTTP', kafka: 'Kafka', tls: 'TLS' };

export function subtypeLabel({ request, dns }: FlowKind): string {
  if (request !== undefined) return SUBTYPES[request.kind];
  return dns === undefined ? '' : 'DNS';
}

/** The texts of DNS response codes, by their number. */
const RCODES = [
  'No Error',
  'Format Error',
  'Server Failure',
  'Non-Existent Domain',
  'Not Implemented',
  'Query Refused',
];

export function rcodeLabel(rcode: number): string {
  return RCODES[rcode] ?? OTHER;
}

/** Returns the name that filters of flows use, such as POLICY_DENIED. */
export function dropLabel({ reasonCode }: FlowKind): string {
  return DROP_REASONS[reasonCode]?.[0] ?? String(reasonCode);
}

/** Returns the label for a status or error code: empty if there was no response, and `other` if it is out of range. */
export function codeLabel(code: number | undefined, lowest: number, highest: number): string {
  if (code === undefined) return '';
  return code >= lowest && code <= highest ? String(code) : OTHER;
}

/** Returns the label for a Kafka API key. An unknown key is a number that the client chose, so it becomes `other`. */
export function apiKeyLabel(apiKey: string): string {
  return /^[a-z]{1,64}$/i.test(apiKey) ? apiKey : OTHER;
}

export function topicLabel(topic: string): string {
  return /^[\w.-]{1,249}$/.test(topic) ? topic : OTHER;
}
