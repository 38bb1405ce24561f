/**
 * Defines the two parts in which the agent stores a flow. A busy host has tens of thousands of flows a second, and most
 * differ only in time and source port. So similar flows share one "kind", which has all names, and each has only a
 * small "occurrence" of its own.
 *
 * `assembleFlow` joins the two parts when a flow is read. It also adds the summary line and, for a denial, a hint at
 * what the user may have got wrong.
 */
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
  /** The time in nanoseconds since 1970. */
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
 * Returns a hint for the user on a denial: an entry of a label such as `weir.egress` that was probably meant to allow it,
 * or a cause that no label can change. Returns undefined for most flows.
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
 * Returns the labels in which a hint looks for the entry that the user meant. If no rule has decided on a request, as
 * when it is not HTTP, these are the client's own labels, unless it is in another cluster, whose labels have no effect
 * here.
 */
function hintOrigins({ request, rule, ruleLabels, source }: api.Flow): string[] {
  return request !== undefined && rule === 0 && source.cluster === undefined ? source.labels : ruleLabels;
}

function serverNames({ request, dnsName, destination }: api.Flow): string[] {
  const host = request?.kind === 'http' ? request.host.replace(/\.?(:\d+)?$/, '') : undefined;
  const name = request?.kind === 'tls' ? request.serverName : (host ?? dnsName);
  return name ? [name.toLowerCase()] : (destination.dnsNames ?? []);
}
