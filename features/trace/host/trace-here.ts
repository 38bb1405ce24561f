/** Traces a connection with the rules, settings and endpoints of this host. */
import type { api } from '../../../base/core/index.ts';
import { NETWORK_LABEL } from '../../../base/identity/index.ts';
import { selectEndpoints } from '../../../network/endpoint/index.ts';
import { endpointViews } from '../../../network/index.ts';
import { trace, type TraceQuery } from '../../../policy/index.ts';
import { withEdge } from '../firewall/edge.ts';
import type { ParsedTrace, TraceSources } from '../sources.ts';
import { findGatewayFacts } from './gateway.ts';
import {
  partyEndpoints,
  isAudited,
  labelsOfParty,
  networkOfParty,
  refusedAddress,
  resolvedParties,
} from './party.ts';
import { findPath } from './path.ts';
import { parseTracedRequest } from './request.ts';

const NETWORK_PREFIX = `${NETWORK_LABEL}=`;

export interface HostQuery extends ParsedTrace {
  /** The only side that this host decides on. Default: both. */
  side?: 'egress' | 'ingress';
  /** Network of the destination address, if the destination is given as labels. */
  destinationNetwork?: string;
  /** With `side`: the address of the container on the other host. */
  peerAddress?: string;
}

/** A DNS name that rules allow can have an address that they deny. Returns the trace of that address then. */
export function traceHere(sources: TraceSources, request: HostQuery): api.TraceResult {
  const result = runTrace(sources, request);
  if (result.verdict === 'denied') return result;
  const results = resolvedParties(sources, request.destination).map((destination) =>
    runTrace(sources, { ...request, destination }),
  );
  return results.find(({ verdict }) => verdict === 'denied') ?? traceRefused(sources, request) ?? result;
}

/** Returns the trace of an address that is denied only because of a limit, if the destination has one. */
function traceRefused(sources: TraceSources, request: HostQuery): api.TraceResult | undefined {
  const refused = refusedAddress(sources, request, endpointViews(sources));
  if (refused === undefined) return undefined;
  const result = runTrace(sources, { ...request, destination: { address: refused.address } });
  if (result.verdict !== 'denied') return undefined;
  const reason = `the rules allow the name, but not its new address ${refused.address}: ${refused.reason}`;
  const lines = (result.lines ?? []).map((line) =>
    line.startsWith('Reason: ') ? `Reason: ${reason}` : line,
  );
  return { ...result, reason, lines };
}

function runTrace(sources: TraceSources, request: HostQuery): api.TraceResult {
  const { datapath, networks } = sources;
  const { compiled, context } = datapath.enforcement;
  const endpoints = endpointViews(sources);
  const given = labelsOfParty(sources, request.source, endpoints);
  const source = request.isMasqueraded ? given.filter((label) => label !== 'reserved:remote-node') : given;
  const destination = labelsOfParty(sources, request.destination, endpoints);
  const internal = new Set(
    networks.list().flatMap(({ name, internal }) => (internal && name !== undefined ? [name] : [])),
  );
  const isInternal = (labels: string[]): boolean => {
    const networkLabels = labels.filter((label) => label.startsWith(NETWORK_PREFIX));
    return (
      networkLabels.length > 0 &&
      networkLabels.every((label) => internal.has(label.slice(NETWORK_PREFIX.length)))
    );
  };
  const destinationNetwork = request.destinationNetwork ?? networkOfParty(request.destination, endpoints);
  const asked = parseTracedRequest(request.request);
  const serverName = request.request?.serverName;
  const query: TraceQuery = {
    source,
    destination,
    dports: request.dports,
    ...(asked !== undefined && { request: asked }),
    ...(serverName !== undefined && { serverName }),
    secretOf: (name) => sources.secrets.get(name),
    proxyLimits: sources.requests.limits(),
    ...(destinationNetwork !== undefined && { destinationNetwork }),
    ...(request.side !== undefined && { side: request.side }),
    ...findPath(sources, request, { source, destination }),
    ...findGatewayFacts(sources, request, endpoints),
    sourceInternal: isInternal(source),
    destinationInternal: isInternal(destination),
    publishedPorts: request.isPublished ? request.dports : listPublishedPorts(sources, request.destination),
    sourceAudited: isAudited(sources, request.source, endpoints),
    destinationAudited: isAudited(sources, request.destination, endpoints),
  };
  const addresses = partyEndpoints(request.destination, endpoints).flatMap(({ ipv4, ipv6 }) => [ipv4, ipv6]);
  const isRouted = query.isRouted === true || query.isUnprotected === true;
  const edge = { ...request, source: given, destination, addresses, isRouted };
  const result = trace(compiled, query, context);
  return result.otherCluster === undefined ? withEdge(sources, edge, result) : result;
}

/**
 * Returns the published ports of a container that is given by name or address. Labels alone have no published ports.
 */
function listPublishedPorts(sources: TraceSources, { endpoint, address }: api.TraceParty): api.TracePort[] {
  const endpoints = endpointViews(sources);
  const named =
    endpoint === undefined
      ? endpoints.filter(({ ipv4, ipv6 }) => address !== undefined && [ipv4, ipv6].includes(address))
      : selectEndpoints(endpoints, endpoint);
  const containers = new Set(named.map(({ containerId }) => containerId));
  const owners = new Map(endpoints.map(({ endpointId, containerId }) => [endpointId, containerId]));
  return sources.datapath.services
    .list()
    .filter(({ key }) => containers.has(owners.get(key) ?? ''))
    .map(({ port, protocol }) => ({ port, protocol: protocol === 'tcp' ? 'TCP' : 'UDP' }));
}
