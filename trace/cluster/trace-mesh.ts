/** Traces a connection with a container of another cluster. That cluster is not asked. */
import type { api } from '../../base/index.ts';
import type { MeshTraceSources, ParsedTrace } from '../sources.ts';
import { bothElsewhere } from '../verdict/trace-peers.ts';
import { strictness } from './merge.ts';
import { type MeshEnd, meshEndsOf } from './mesh-ends.ts';
import { withBackend } from './service.ts';
import { traceContainers } from './trace-policy.ts';

/**
 * Returns the strictest result of the containers that fit; undefined if both ends are in this cluster. Rejects as
 * `meshEndsOf` and `traceContainers`.
 */
export async function traceMesh(
  sources: MeshTraceSources,
  asked: ParsedTrace,
): Promise<api.TraceResult | undefined> {
  if (sources.meshSettings?.self === undefined) return undefined;
  const { backends, ...resolved } = withBackend(sources, asked);
  const from = meshEndsOf(sources, asked.source);
  const to = backends === undefined ? meshEndsOf(sources, resolved.destination) : [];
  if (from.length > 0 && to.length > 0) throw bothElsewhere();
  return from.length > 0
    ? traceEach(sources, asked, 'source', from)
    : traceEach(sources, resolved, 'destination', to);
}

async function traceEach(
  sources: MeshTraceSources,
  request: ParsedTrace,
  side: 'source' | 'destination',
  ends: readonly MeshEnd[],
): Promise<api.TraceResult | undefined> {
  const results: api.TraceResult[] = [];
  for (const { labels, named } of ends) {
    const result = await traceContainers(sources, { ...request, [side]: { labels: [...labels] } });
    results.push({ ...withState(sources, result), ...(named && { [side]: named }) });
    if (result.verdict === 'denied') break;
  }
  const [strictest] = results.toSorted((a, b) => strictness(b) - strictness(a));
  return strictest && ends.length > 1
    ? { ...strictest, pairs: ends.length * (strictest.pairs ?? 1) }
    : strictest;
}

/** Labels can name any cluster, to see what connecting it would allow. */
function withState({ meshSettings }: MeshTraceSources, result: api.TraceResult): api.TraceResult {
  const name = result.otherCluster?.name;
  if (name === undefined || meshSettings?.peers.has(name) === true) return result;
  const note = `; cluster ${name} is not connected, so this applies only after \`weir mesh connect\``;
  const lines = (result.lines ?? []).map((line) => (line.startsWith('Reason: ') ? line + note : line));
  return { ...result, reason: result.reason + note, lines };
}
