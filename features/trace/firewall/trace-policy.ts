/**
 * The agent's entry point for `weir policy trace`, which shows whether a connection would be allowed without sending a
 * packet. It resolves names, and chooses the hosts that evaluate the connection. A "party" is the source or destination
 * as the user gave it, and an "end" is a container that it matches.
 *
 * A connection between containers goes to cluster/. A connection to the address of a host is traced by that host, because
 * only it has its firewall, its block lists, and the containers behind its published ports.
 *
 * For example, `-s 198.51.100.7 -d 192.168.80.2 --dport 8080/tcp` on host1 is sent to host2, which has that address. If
 * host2 publishes 8080 for port 80 of `web`, the verdict combines its firewall's on 8080 with the ingress policy of `web`
 * on port 80.
 */
import { type api, UserError } from '../../../base/core/index.ts';
import { RESERVED } from '../../../base/identity/index.ts';
import { addressOfNode } from '../../../network/index.ts';
import { type End, EndFinder } from '../cluster/ends.ts';
import { strictness, withNote } from '../cluster/merge.ts';
import { withNamedContainers } from '../cluster/named-containers.ts';
import { findUnknownLabel, withName, withoutOwnCluster } from '../cluster/own-ends.ts';
import { traceMesh } from '../cluster/trace-mesh.ts';
import { askHost, traceContainers } from '../cluster/trace-policy.ts';
import { warnOfPartialAdvice } from '../host/advice.ts';
import { multicastNote } from '../host/multicast.ts';
import { toApiResult, type Trace } from '../result.ts';
import type { MeshTraceSources, ParsedTrace, TraceSources } from '../sources.ts';
import { isLoopback, partyAddress } from './host-ports.ts';
import { isFloating, strictestResult, tracePort } from './port-trace.ts';
import { withStep } from './steps.ts';

/** The name under which a host answers the traces that other hosts send it for its own addresses. */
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
 * Traces a connection. If the parties match several containers, it returns the strictest result. Throws UserError for
 * invalid input, and HostError CLUSTER_UNREACHABLE if a host that takes part does not answer.
 */
export async function tracePolicy(sources: MeshTraceSources, asked: ParsedTrace): Promise<api.TraceResult> {
  const request = withoutOwnCluster(sources, {
    ...asked,
    source: await withName(sources, asked.source),
    destination: await withName(sources, asked.destination),
  });
  const traced = warnOfPartialAdvice(
    (await traceMesh(sources, request)) ??
      (await withTcpNote(sources, request, await traceInCluster(sources, request))),
  );
  const subnets = sources.networks.list().flatMap(({ pools }) => pools);
  const note = multicastNote(partyAddress(request.destination), subnets);
  const result = note === undefined ? traced : withNote(traced, note);
  const unknown = [request.source, request.destination].flatMap(
    (party) => findUnknownLabel(sources, party) ?? [],
  );
  if (unknown.length === 0) return toApiResult(result);
  return toApiResult(withNote(result, `no container has the name or label ${unknown.join(' or ')}`));
}

/**
 * Adds a note if a port without a protocol is allowed, but not for TCP. Such a port is allowed if any protocol is, so a
 * denial of `db:22`, which leaves SCTP open, would seem to have no effect.
 */
async function withTcpNote(sources: TraceSources, request: ParsedTrace, result: Trace): Promise<Trace> {
  const dports = request.dports.flatMap((each) =>
    each.protocol === 'ANY' ? { ...each, protocol: 'TCP' as const } : [],
  );
  if (dports.length === 0 || result.verdict === 'denied') return result;
  // A service without such a TCP port has no trace.
  const ofTcp = await traceInCluster(sources, { ...request, dports }).catch(() => undefined);
  const flags = dports.map(({ port }) => `--dport ${port}/tcp`).join(' ');
  return ofTcp?.verdict === 'denied' ? withNote(result, `but TCP is denied, as ${flags} shows`) : result;
}

async function traceInCluster(sources: TraceSources, asked: ParsedTrace): Promise<Trace> {
  const request = await withNamedContainers(sources, asked);
  const isToLocalhost =
    isThisHost(sources, request.source) && isLoopback(partyAddress(request.destination) ?? '');
  if (isToLocalhost || isThisHost(sources, request.destination)) return traceToHost(sources, request);
  // Also without a host firewall, only that host knows its block lists, and where its published ports lead.
  const node = nodeAt(sources, partyAddress(request.destination));
  if (node === undefined) return traceContainers(sources, request);
  const source = await sourceForOtherHost(sources, request.source);
  return askHost(sources, node, HOST_TRACE_QUESTION, { ...request, source });
}

/** Translates a source for another host: this host becomes its address, and a container its ID. */
async function sourceForOtherHost(sources: TraceSources, source: api.TraceParty): Promise<api.TraceParty> {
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

/** Traces a connection whose destination is this host. Rejects with the same errors as `tracePolicy`. */
export async function traceToHost(sources: TraceSources, request: ParsedTrace): Promise<Trace> {
  const { source } = request;
  const ends = await new EndFinder(sources).find(source);
  // every host translates the ports of floating addresses for its own containers
  const arrivesFromOtherHost = ({ host }: End): boolean =>
    host.node !== sources.config.nodeName && !isFloating(sources, request.destination);
  if (!ends.some(arrivesFromOtherHost)) {
    const isContainer =
      ends.length > 0 || source.labels?.every((label) => !/^(reserved|cidr|fqdn):/.test(label));
    const isInside = isContainer === true || isThisHost(sources, source);
    return isInside ? tracePort(sources, { ...request, isInside }) : traceFromOutside(sources, request);
  }
  const results: Trace[] = [];
  for (const end of new Map(
    ends.map((each) => [`${each.host.node} ${each.endpoints[0].identity.id}`, each]),
  ).values()) {
    const own = { ...request, source: toParty(end) };
    results.push(
      await (arrivesFromOtherHost(end)
        ? traceMasqueraded(sources, own, end)
        : tracePort(sources, { ...own, isInside: true })),
    );
  }
  return strictestResult(results);
}

/**
 * Traces a connection from an external client. For a floating address, the hosts that hold it decide. A router may choose
 * any of them, so the result is the most permissive verdict, with a note on the hosts that deny.
 */
async function traceFromOutside(sources: TraceSources, request: ParsedTrace): Promise<Trace> {
  const here = (): Promise<Trace> => tracePort(sources, { ...request, isInside: false });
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

/**
 * Traces a connection from a container of another host in two steps: the container's egress rules apply on its own host,
 * and then the connection arrives here with that host's address.
 */
async function traceMasqueraded(sources: TraceSources, request: ParsedTrace, { host }: End): Promise<Trace> {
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
