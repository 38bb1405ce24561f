/** A flow has two parts: its kind, which has all names and is shared with similar flows, and the few values of its own. */
import type { api } from '../base/core/index.ts';
import { flowHint } from './flow-hint.ts';
import { summarize } from './summary.ts';
import { timeText } from './wall-clock.ts';

/** The fields that `Occurrence` replaces have the values of the first flow. It never changes. */
export type FlowKind = Omit<api.Flow, 'time' | 'summary'>;

/** What differs between the flows of one kind. */
export interface Occurrence {
  /** Nanoseconds since 1970. */
  time: bigint;
  sourcePort: number;
  /** Of an HTTP request. */
  path: string | undefined;
  /** Of a request with an answer. */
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
