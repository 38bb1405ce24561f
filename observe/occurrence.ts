/** A flow has two parts: its kind, which has all names and is shared with similar flows, and the few values of its own. */
import { type api, DROP_HOST_POLICY_DENIED, HOST_DROP_REASONS } from '../base/core/index.ts';
import { labelledCluster } from '../base/identity/index.ts';
import { denialHint } from '../policy/index.ts';
import { summarize } from './summary.ts';
import { timeText } from './wall-clock.ts';

const HOST_HINT = '`weir firewall status` shows to whom the host firewall opens each port';

/**
 * What similar flows share. It never changes; the fields that `Occurrence` replaces have the values of the first flow.
 */
export type FlowKind = Omit<api.Flow, 'time' | 'summary'>;

/** What differs between the flows of one kind. */
export interface Occurrence {
  /** Nanoseconds since 1970. */
  time: bigint;
  sourcePort: number;
  /** The path of an HTTP request. */
  path: string | undefined;
  /** The latency of a request with an answer. */
  latencyMs: number | undefined;
}

/** Returns the occurrence of an event whose time is in milliseconds since 1970. */
export function occurrenceAt(ms: number, sourcePort: number, path?: string, latencyMs?: number): Occurrence {
  return { time: BigInt(Math.trunc(ms)) * 1_000_000n, sourcePort, path, latencyMs };
}

export function assembleFlow(kind: FlowKind, { time, sourcePort, path, latencyMs }: Occurrence): api.Flow {
  const flow: api.Flow = { time: timeText(time), ...kind, summary: '' };
  if (kind.source.port !== undefined) flow.source = { ...kind.source, port: sourcePort };
  if (kind.request !== undefined) {
    const request = (flow.request = { ...kind.request });
    if (request.kind === 'http' && path !== undefined) request.path = path;
    if (request.kind !== 'tls' && latencyMs !== undefined) request.latencyMs = latencyMs;
  }
  flow.summary = summarize(flow);
  const hint = flowHint(flow);
  if (hint !== undefined) flow.hint = hint;
  return flow;
}

/**
 * Explains a denial that the spelling of a label has probably caused, or that no label can change. Returns undefined
 * for most flows.
 */
export function flowHint(flow: api.Flow): string | undefined {
  const { reasonCode, request, dnsName, source, destination } = flow;
  if (HOST_DROP_REASONS.has(reasonCode))
    return reasonCode === DROP_HOST_POLICY_DENIED ? HOST_HINT : undefined;
  const origins = hintOrigins(flow);
  if (reasonCode === 0 || origins.length === 0) return undefined;
  const peer = [source, destination].find(({ labels }) => labelledCluster(labels) !== undefined);
  return denialHint(origins, {
    names: serverNames(flow),
    port: dnsName === undefined ? destination.port : undefined,
    request: request?.kind === 'http' ? request : undefined,
    labels: (source.cluster === undefined ? source : destination).labels,
    peer: peer?.labels,
    peerAddress: peer?.ip,
  });
}

/**
 * Returns the labels in which a hint looks for the item that was meant. No rule decides on a request that is not HTTP.
 * Rules in the labels of another cluster do not apply here.
 */
function hintOrigins({ request, rule, ruleLabels, source }: api.Flow): string[] {
  return request !== undefined && rule === 0 && source.cluster === undefined ? source.labels : ruleLabels;
}

function serverNames({ request, dnsName, destination }: api.Flow): string[] {
  const host = request?.kind === 'http' ? request.host.replace(/\.?(:\d+)?$/, '') : undefined;
  const name = request?.kind === 'tls' ? request.serverName : (host ?? dnsName);
  return name ? [name.toLowerCase()] : (destination.dnsNames ?? []);
}
