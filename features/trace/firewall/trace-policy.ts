/** Traces any connection. One to the address of a host is traced by that host, which knows its ports and its firewall. */
import { type api, UserError } from '../../../base/core/index.ts';
import { RESERVED } from '../../../base/identity/index.ts';
import { addressOfNode } from '../../../network/index.ts';
import { isHostRule } from '../../../policy/index.ts';
import { type End, EndFinder } from '../cluster/ends.ts';
import { strictness, withNote } from '../cluster/merge.ts';
import { findUnknownLabel, withName, withoutOwnCluster } from '../cluster/own-ends.ts';
import { traceMesh } from '../cluster/trace-mesh.ts';
import { askHost, traceContainers } from '../cluster/trace-policy.ts';
import type { MeshTraceSources, ParsedTrace, TraceSources } from '../sources.ts';
import { partyAddress } from './host-ports.ts';
import { isFloating, strictestResult, tracePort } from './port-trace.ts';
import { withStep } from './steps.ts';

export const HOST_TRACE_QUESTION = 'trace to host';

function isThisHost({ datapath }: TraceSources, party: api.TraceParty): boolean {
  const { host, floating } = datapath.ipcache.sources;
  return (
    party.identity === RESERVED.host ||
    party.labels?.join() === 'reserved:host' ||
    [...host, ...floating].includes(partyAddress(party) ?? '')
  );
}

/** Returns the name of another host that has an address. */
function nodeAt({ datapath, hosts }: TraceSources, address: string | undefined): string | undefined {
  const main = datapath.ipcache.sources.nodes.find((each) => each.address === address)?.host;
  return [...(hosts?.peers ?? [])].find(([, peer]) => peer.address === main)?.[0];
}

/**
 * Returns the strictest result of the containers that fit. Throws UserError for invalid input, and HostError
 * CLUSTER_UNREACHABLE if a host that takes part cannot be asked.
 */
export async function tracePolicy(sources: MeshTraceSources, asked: ParsedTrace): Promise<api.TraceResult> {
  const request = withoutOwnCluster(sources, {
    ...asked,
    source: await withName(sources, asked.source),
    destination: await withName(sources, asked.destination),
  });
  const result = (await traceMesh(sources, request)) ?? (await traceInCluster(sources, request));
  const unknown = [request.source, request.destination].flatMap(
    (party) => findUnknownLabel(sources, party) ?? [],
  );
  if (unknown.length === 0) return result;
  return withNote(result, `no container has the name or label ${unknown.join(' or ')}`);
}

async function traceInCluster(sources: TraceSources, request: ParsedTrace): Promise<api.TraceResult> {
  if (isThisHost(sources, request.destination)) return traceToHost(sources, request);
  const hasHostRules = sources.datapath.enforcement.compiled.rules.some(({ rule }) => isHostRule(rule));
  const node = hasHostRules ? nodeAt(sources, partyAddress(request.destination)) : undefined;
  if (node === undefined) return traceContainers(sources, request);
  const source = await portable(sources, request.source);
  return askHost(sources, node, HOST_TRACE_QUESTION, { ...request, source });
}

/** Returns a source as another host finds it. */
async function portable(sources: TraceSources, source: api.TraceParty): Promise<api.TraceParty> {
  if (isThisHost(sources, source)) {
    const address = addressOfNode(sources);
    return address === undefined ? { labels: ['reserved:remote-node'] } : { address };
  }
  const [end] = source.labels === undefined ? await new EndFinder(sources).find(source) : [];
  return end === undefined ? source : toParty(end);
}

const toParty = ({ endpoints: [{ containerId }] }: End): api.TraceParty => ({
  endpoint: `container-id:${containerId}`,
});

/** `request` has this host as its destination. Rejects as `tracePolicy`. */
export async function traceToHost(sources: TraceSources, request: ParsedTrace): Promise<api.TraceResult> {
  const { source } = request;
  const ends = await new EndFinder(sources).find(source);
  // every host translates the ports of floating addresses for its own containers
  const isAway = ({ host }: End): boolean =>
    host.node !== sources.config.nodeName && !isFloating(sources, request.destination);
  if (!ends.some(isAway)) {
    const isContainer =
      ends.length > 0 || source.labels?.every((label) => !/^(reserved|cidr|fqdn):/.test(label));
    const isInside = isContainer === true || isThisHost(sources, source);
    return isInside ? tracePort(sources, { ...request, isInside }) : traceFromOutside(sources, request);
  }
  const results: api.TraceResult[] = [];
  for (const end of new Map(
    ends.map((each) => [`${each.host.node} ${each.endpoints[0].identity.id}`, each]),
  ).values()) {
    const own = { ...request, source: toParty(end) };
    results.push(
      await (isAway(end)
        ? traceMasqueraded(sources, own, end)
        : tracePort(sources, { ...own, isInside: true })),
    );
  }
  return strictestResult(results);
}

/** The holders of a floating address decide on it. A router may choose any of several, so the mildest one counts. */
async function traceFromOutside(sources: TraceSources, request: ParsedTrace): Promise<api.TraceResult> {
  const here = (): Promise<api.TraceResult> => tracePort(sources, { ...request, isInside: false });
  const holders =
    request.isHeld === true ? [] : sources.floatingHolders(partyAddress(request.destination) ?? '');
  if (holders.length === 0) return here();
  const results = await Promise.all(
    holders.map((node) =>
      node === sources.config.nodeName
        ? here()
        : askHost(sources, node, HOST_TRACE_QUESTION, { ...request, isHeld: true }),
    ),
  );
  const mildest = results.toSorted((a, b) => strictness(a) - strictness(b))[0]!;
  const denying = holders.filter((_, at) => results[at]?.verdict === 'denied');
  if (mildest.verdict === 'denied' || denying.length === 0) return mildest;
  return withStep(mildest, {
    verdict: 'none',
    reason: `connections that arrive at ${denying.join(', ')} are denied`,
  });
}

/** A container of another host leaves it by its egress rules, and arrives with that host's address. */
async function traceMasqueraded(
  sources: TraceSources,
  request: ParsedTrace,
  { host }: End,
): Promise<api.TraceResult> {
  const address = sources.hosts?.peers.get(host.node)?.address;
  if (address === undefined)
    throw new UserError('TRACE_INVALID', `trace: host ${host.node} has no known address`);
  const leaving = await traceContainers(sources, request);
  const arriving = await tracePort(sources, {
    ...request,
    source: { address },
    isInside: false,
    isMasqueraded: true,
  });
  if (arriving.firewall === undefined && arriving.ingress === 'none') return leaving;
  const verdict = arriving.verdict === 'redirected' ? 'allowed' : arriving.verdict;
  return {
    ...withStep(leaving, { verdict, reason: `as ${address}, ${arriving.reason}`, matched: arriving.matched }),
    ingress: arriving.ingress,
    ...(arriving.firewall && { firewall: arriving.firewall }),
  };
}
