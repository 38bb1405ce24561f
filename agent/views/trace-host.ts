/** Traces a connection with the rules, settings and endpoints of this host. */
import type { api } from '../../base/index.ts';
import { NETWORK_LABEL } from '../../identity/index.ts';
import { trace, type TraceQuery } from '../../policy/index.ts';
import { selectEndpoints } from '../api/select.ts';
import type { ParsedTrace } from '../api/state.ts';
import type { Parts } from '../parts.ts';
import { gatewayFactsOf } from './trace-gateway.ts';
import { pathOf } from './trace-path.ts';
import { endpointViews } from './endpoints.ts';
import { publishedPorts } from './services.ts';
import { isAudited, labelsOfParty, networkOfParty, refusedAddress, resolvedParties } from './trace-party.ts';
import { requestOf } from './trace-request.ts';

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
export function traceHere(parts: Parts, request: HostQuery): api.TraceResult {
  const result = traceOf(parts, request);
  if (result.verdict === 'denied') return result;
  const results = resolvedParties(parts, request.destination).map((destination) =>
    traceOf(parts, { ...request, destination }),
  );
  return results.find(({ verdict }) => verdict === 'denied') ?? traceRefused(parts, request) ?? result;
}

/** Returns the trace of an address that is denied only because of a limit, if the destination has one. */
function traceRefused(parts: Parts, request: HostQuery): api.TraceResult | undefined {
  const refused = refusedAddress(parts, request, endpointViews(parts));
  if (refused === undefined) return undefined;
  const result = traceOf(parts, { ...request, destination: { address: refused.address } });
  if (result.verdict !== 'denied') return undefined;
  const reason = `the rules allow the name, but not its new address ${refused.address}: ${refused.reason}`;
  const lines = (result.lines ?? []).map((line) =>
    line.startsWith('Reason: ') ? `Reason: ${reason}` : line,
  );
  return { ...result, reason, lines };
}

function traceOf(parts: Parts, request: HostQuery): api.TraceResult {
  const { datapath, networks } = parts;
  const { compiled, context } = datapath.enforcement;
  const endpoints = endpointViews(parts);
  const source = labelsOfParty(parts, request.source, endpoints);
  const destination = labelsOfParty(parts, request.destination, endpoints);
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
  const asked = requestOf(request.request);
  const serverName = request.request?.serverName;
  const query: TraceQuery = {
    source,
    destination,
    dports: request.dports,
    ...(asked !== undefined && { request: asked }),
    ...(serverName !== undefined && { serverName }),
    secretOf: (name) => parts.secrets.get(name),
    proxyLimits: parts.requests.limits(),
    ...(destinationNetwork !== undefined && { destinationNetwork }),
    ...(request.side !== undefined && { side: request.side }),
    ...pathOf(parts, request, { source, destination }),
    ...gatewayFactsOf(parts, request, endpoints),
    sourceInternal: isInternal(source),
    destinationInternal: isInternal(destination),
    publishedPorts: publishedPortsOf(parts, request.destination),
    sourceAudited: isAudited(parts, request.source, endpoints),
    destinationAudited: isAudited(parts, request.destination, endpoints),
  };
  return trace(compiled, query, context);
}

/**
 * Returns the published ports of a container that is given by name or address. Labels alone have no published ports.
 */
function publishedPortsOf(parts: Parts, { endpoint, address }: api.TraceParty): api.TracePort[] {
  const endpoints = endpointViews(parts);
  const named =
    endpoint === undefined
      ? endpoints.filter(({ ipv4, ipv6 }) => address !== undefined && [ipv4, ipv6].includes(address))
      : selectEndpoints(endpoints, endpoint);
  const containers = new Set(named.map(({ containerId }) => containerId));
  const services = publishedPorts(parts).filter(({ containerId }) => containers.has(containerId));
  return services.flatMap(({ backends, protocol }) => backends.map(({ port }) => ({ port, protocol })));
}
