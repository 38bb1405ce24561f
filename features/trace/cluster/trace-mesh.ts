/**
 * Runs `weir policy trace` for a connection between this cluster and a container of another cluster in the mesh, as
 * with `-s web -d api@us`. Only this cluster's side is evaluated: egress if the source is here, and ingress if the
 * destination is. The result tells the user to trace the other side in the other cluster.
 */
import type { api } from '../../../base/core/index.ts';
import { NETWORK_LABEL } from '../../../base/identity/index.ts';
import { bothElsewhere } from '../../../policy/index.ts';
import type { Trace } from '../result.ts';
import type { MeshTraceSources, ParsedTrace } from '../sources.ts';
import { EndFinder } from './ends.ts';
import { strictness, withNote } from './merge.ts';
import { type MeshEnd, findMeshEnds } from './mesh-ends.ts';
import { withBackend } from './service.ts';
import { traceContainers } from './trace-policy.ts';

type Side = 'source' | 'destination';

/** One of the connections that a request covers, if its labels match several containers. */
interface Case {
  request: ParsedTrace;
  names: Pick<api.TraceResult, Side>;
}

/**
 * Returns the strictest result among the containers that the source and destination match; undefined if both are in this
 * cluster. Rejects with the errors of `findMeshEnds` and `traceContainers`.
 */
export async function traceMesh(sources: MeshTraceSources, asked: ParsedTrace): Promise<Trace | undefined> {
  if (sources.meshSettings?.self === undefined) return undefined;
  const { backends, ...resolved } = withBackend(sources, asked);
  const from = findMeshEnds(sources, asked.source);
  const parties = backends ?? [resolved.destination];
  const found = parties.map((party) => findMeshEnds(sources, party));
  const to = [...new Map(found.flat().map((end) => [JSON.stringify(end.labels), end])).values()];
  if (from.length > 0 && to.length > 0) throw bothElsewhere();
  if (from.length > 0) return traceEach(sources, await listCases(sources, asked, 'source', from));
  if (to.length === 0) return undefined;
  // A service may also have backends in this cluster. They are traced too, because their port can differ from that of
  // the other cluster's backends.
  const own = parties.filter((_, at) => found[at]?.length === 0);
  return traceEach(sources, [
    ...(await listCases(sources, resolved, 'destination', to)),
    ...own.map((destination) => ({ request: { ...resolved, destination }, names: {} })),
  ]);
}

/**
 * Returns a case for each container of the other cluster. If some of them share a network with the local party, it
 * returns only those, as `pairEnds` does.
 */
async function listCases(
  sources: MeshTraceSources,
  request: ParsedTrace,
  side: Side,
  ends: readonly MeshEnd[],
): Promise<Case[]> {
  const ownSide = side === 'source' ? 'destination' : 'source';
  const party = request[ownSide];
  const networks = await meshNetworkNames(sources, party);
  const caseOf = ({ labels, named }: MeshEnd, own: api.TraceParty): Case => ({
    request: { ...request, [side]: { labels: [...labels] }, [ownSide]: own },
    names: named === undefined ? {} : { [side]: named },
  });
  const shared = ends.flatMap((end) => {
    const common = end.labels.filter((label) => networks.has(label));
    if (party.labels === undefined) return common.length > 0 ? [caseOf(end, party)] : [];
    return common.map((label) => caseOf(end, { labels: [...new Set(party.labels).add(label)] }));
  });
  return shared.length > 0 ? shared : ends.map((end) => caseOf(end, party));
}

/** Returns the network labels of a party of this cluster. */
async function meshNetworkNames(sources: MeshTraceSources, party: api.TraceParty): Promise<Set<string>> {
  const service = /^service:(.+)$/.exec(party.endpoint ?? '')?.[1];
  const networks =
    service === undefined
      ? (await new EndFinder(sources).find(party)).flatMap(({ endpoints }) => endpoints)
      : sources.services.list().filter(({ name, network }) => [name, `${network}/${name}`].includes(service));
  return new Set(networks.map(({ network }) => `${NETWORK_LABEL}=${network}`));
}

async function traceEach(sources: MeshTraceSources, cases: readonly Case[]): Promise<Trace> {
  const results: Trace[] = [];
  for (const { request, names } of cases) {
    const result = await traceContainers(sources, request);
    results.push({ ...withState(sources, result), ...names });
    if (result.verdict === 'denied') break;
  }
  const strictest = results.toSorted((a, b) => strictness(b) - strictness(a))[0]!;
  return cases.length > 1 ? { ...strictest, pairs: cases.length * (strictest.pairs ?? 1) } : strictest;
}

/**
 * Adds a note if the other cluster is not connected. Labels may name such a cluster, to see what connecting it would
 * allow.
 */
function withState({ meshSettings }: MeshTraceSources, result: Trace): Trace {
  const name = result.otherCluster?.name;
  if (name === undefined || meshSettings?.peers.has(name) === true) return result;
  return withNote(
    result,
    `cluster ${name} is not connected, so this applies only after \`weir mesh connect\``,
  );
}
