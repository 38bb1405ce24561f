/**
 * Computes the verdict of `weir policy trace` with the state of this host. It is a simulation: no packet is sent.
 *
 * `trace` of policy/ evaluates the rules, but knows nothing about a host. So `runTrace` has four steps:
 * - It collects the facts about the source and the destination: labels, networks, published ports and audit mode.
 * - It calls `trace` with these facts and the rules in force.
 * - If the connection is denied, it adds the label entry that would allow it (advice.ts).
 * - It adds the verdicts of this host's block lists and firewall (../firewall/edge.ts).
 *
 * For example, `-s 203.0.113.7 -d web --dport 80/tcp` is allowed by the label `weir.ingress=world:80` of `web`. If that
 * address is on a block list, the last step changes the verdict to "denied".
 *
 * The end of this file parses the HTTP, TLS or Kafka request that a trace can include, as with `--method` and `--path`.
 */
import { type api, ipFamily, parseCidr, UserError } from '../../../base/core/index.ts';
import type { GatewayMode } from '../../../network/datapath/index.ts';
import { type Network, selectEndpoints } from '../../../network/endpoint/index.ts';
import { endpointViews } from '../../../network/index.ts';
import {
  KAFKA_API_KEYS,
  type Operations,
  parseOperations,
  type Request,
  trace,
  type TraceQuery,
} from '../../../policy/index.ts';
import { withHostFilters } from '../firewall/edge.ts';
import { toTracePort } from '../firewall/host-ports.ts';
import { withStep } from '../firewall/steps.ts';
import { type Trace, withReason } from '../result.ts';
import type { ParsedTrace, TraceSources } from '../sources.ts';
import { withAdvice } from './advice.ts';
import { refusedLookup } from './lookup.ts';
import {
  dnsNameOf,
  isAudited,
  isOnlyOn,
  isOnlyOnBridges,
  labelsOfParty,
  networkOfParty,
  partyEndpoints,
  refusedAddress,
  resolvedParties,
} from './party.ts';
import { findPath } from './path.ts';

/** The connection to trace. Its field `request`, if set, is an HTTP, TLS or Kafka request inside that connection. */
export interface HostQuery extends ParsedTrace {
  /** The only side that this host decides on. Default: both. */
  side?: 'egress' | 'ingress';
  /** Network of the destination address, if the destination is given as labels. */
  destinationNetwork?: string;
  /** If `side` is set: the address of the container on the other host. */
  peerAddress?: string;
  /** If `side` is set: the name of that container. */
  peerName?: string;
}

/**
 * Returns the trace of a connection. If the destination is a DNS name, the addresses to which it has resolved are traced
 * too, because a rule on addresses may deny or allow one of them. The result is then the trace of that address.
 */
export function traceHere(sources: TraceSources, request: HostQuery): Trace {
  const result = runTrace(sources, { destinationName: dnsNameOf(request.destination), ...request });
  const refusal = request.side === 'ingress' ? undefined : refusedLookup(sources, request);
  if (refusal !== undefined) return withStep(result, refusal);
  if (result.verdict === 'denied') return traceAllowedAddress(sources, request) ?? result;
  const results = resolvedParties(sources, request.destination).map(({ name, party }) =>
    runTrace(sources, { ...request, destination: party, destinationName: name }),
  );
  return (
    results.find(({ verdict }) => verdict === 'denied') ?? traceAddressOverLimit(sources, request) ?? result
  );
}

/** Returns the trace of an address that the rules allow, for a DNS name that resolves but is not allowed. */
function traceAllowedAddress(sources: TraceSources, request: HostQuery): Trace | undefined {
  for (const { name, address, party } of resolvedParties(sources, request.destination)) {
    if (sources.domainLists.blocker(name) !== undefined) return undefined;
    const result = runTrace(sources, { ...request, destination: party, destinationName: name });
    if (result.verdict !== 'denied')
      return withReason(
        result,
        `no rule allows the name, but its address ${address} passes: ${result.reason}`,
      );
  }
  return undefined;
}

/**
 * Handles a destination whose DNS name the rules allow, but whose newest address the agent could not allow. That
 * happens if the container has reached its limit of addresses learned from DNS, or if a BPF map is full. Returns the
 * denial for that address, with the limit as its reason. Returns undefined if there is no such address, or if another
 * rule allows it anyway.
 */
function traceAddressOverLimit(sources: TraceSources, request: HostQuery): Trace | undefined {
  const refused = refusedAddress(sources, request, endpointViews(sources));
  if (refused === undefined) return undefined;
  const result = runTrace(sources, { ...request, destination: { address: refused.address } });
  if (result.verdict !== 'denied') return undefined;
  const reason = `the rules allow the name, but not its new address ${refused.address}: ${refused.reason}`;
  return withReason(result, reason);
}

function runTrace(sources: TraceSources, request: HostQuery): Trace {
  const { datapath, networks } = sources;
  const { compiled, context } = datapath.enforcement;
  const endpoints = endpointViews(sources);
  const sourceLabels = labelsOfParty(sources, request.source, endpoints);
  // A container of another host that connects to a published port of this one is masqueraded: it arrives with its
  // host's address. The destination's policy treats it as an external client, so rules for `remote-node` must not match
  // it. The host firewall still gets all labels, in `edgeQuery`.
  const source = request.isMasqueraded
    ? sourceLabels.filter((label) => label !== 'reserved:remote-node')
    : sourceLabels;
  const clients = partyEndpoints(request.source, endpoints);
  const destination = labelsOfParty(sources, request.destination, endpoints, clients);
  const targets = partyEndpoints(request.destination, endpoints);
  const addresses = targets.flatMap(({ ipv4, ipv6 }) => [ipv4, ipv6]);
  const destinationNetwork = request.destinationNetwork ?? networkOfParty(request.destination, endpoints);
  const asked = parseTracedRequest(request.request);
  const serverName = request.request?.serverName;
  const query: TraceQuery = {
    source,
    destination,
    dports: request.dports,
    ...(asked !== undefined && { request: asked }),
    ...(serverName !== undefined && { serverName }),
    destinationName: request.destinationName,
    secretOf: (name) => sources.secrets.get(name),
    proxyLimits: sources.requests.limits(),
    ...(destinationNetwork !== undefined && { destinationNetwork }),
    ...(request.side !== undefined && { side: request.side }),
    ...findPath(sources, request, { source, destination }),
    ...findGatewayFacts(sources, request, endpoints),
    ...findInternalFacts(sources, source, destination),
    client: request.client,
    destinationAddress: request.destination.address ?? addresses.find(Boolean),
    publishedPorts: request.isPublished ? request.dports : listPublishedPorts(sources, request.destination),
    sourceAudited: isAudited(sources, request.source, endpoints),
    destinationAudited: isAudited(sources, request.destination, endpoints),
  };
  // The block lists and the host firewall need to know how external clients reach the destination: through other hosts
  // too, if its network spans several, and without a published port, if its gateway mode allows that.
  const isSpanned = targets.some(({ network }) => networks.isSpanned(network));
  const isDirectlyReachable = query.isRouted === true || query.isUnprotected === true;
  const edgeQuery = {
    ...request,
    source: filteredSource(sources, sourceLabels, destination, clients),
    destination,
    addresses,
    isRouted: isDirectlyReachable,
    isSpanned,
  };
  const result = withAdviceIfWanted(sources, request, { query, endpoints }, trace(compiled, query, context));
  // `otherCluster` is set if one end is a container of another cluster. Only container policy is traced for those.
  return result.otherCluster === undefined ? withHostFilters(sources, edgeQuery, result) : result;
}

/** weir isolates only its own internal networks, and Docker its internal bridges. */
function findInternalFacts(
  { networks }: TraceSources,
  source: string[],
  destination: string[],
): Pick<TraceQuery, 'sourceInternal' | 'destinationInternal' | 'internalNetworks'> {
  const internalNames = (all: Network[]): string[] =>
    all.flatMap(({ name, internal }) => (internal && name) || []);
  const own = internalNames(networks.list());
  return {
    sourceInternal: isOnlyOn(source, (name) => own.includes(name)),
    destinationInternal: isOnlyOn(destination, (name) => own.includes(name)),
    internalNetworks: new Set([...own, ...internalNames(networks.bridges())]),
  };
}

/** Returns the labels that the host firewall sees. It knows a container on Docker's bridges only by its address. */
function filteredSource(
  sources: TraceSources,
  labels: string[],
  destination: string[],
  [endpoint]: api.Endpoint[],
): string[] {
  if (destination.join() !== 'reserved:host' || !isOnlyOnBridges(sources, labels)) return labels;
  return [endpoint ? `cidr:${parseCidr(endpoint.ipv4 || endpoint.ipv6).text}` : 'reserved:world'];
}

/**
 * Adds to a denial the entry for `weir.ingress` or `weir.egress` that would allow the connection, if the caller has
 * requested that. Labels are advised only with the setting `policy-labels: on`, because in the other modes labels can only
 * restrict traffic, or have no effect.
 */
function withAdviceIfWanted(
  { config, datapath, explainer }: TraceSources,
  request: HostQuery,
  { query, endpoints }: { query: TraceQuery; endpoints: readonly api.Endpoint[] },
  result: Trace,
): Trace {
  if (request.wantsAdvice !== true) return result;
  const { compiled: policy, context } = datapath.enforcement;
  const [source, destination] = [request.source, request.destination].map(
    (party) => (partyEndpoints(party, endpoints)[0]?.containerName ?? request.peerName) || undefined,
  );
  const ignoresLabels = config.policyLabels !== 'on';
  return withAdvice(
    { policy, context, query, names: { source, destination }, ignoresLabels, explain: explainer?.value },
    result,
  );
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
  const own = sources.datapath.ports
    .list()
    .filter(({ key }) => containers.has(owners.get(key) ?? ''))
    .map(({ port, protocol }): api.TracePort => ({ port, protocol: protocol === 'tcp' ? 'TCP' : 'UDP' }));
  const addresses = new Set(named.flatMap(({ ipv4, ipv6 }) => [ipv4, ipv6]));
  const ofServices = sources.datapath.balancer
    .frontends()
    .flatMap((frontend) =>
      frontend.targets
        .filter((target) => addresses.has(target.address))
        .map(({ port }) => toTracePort(frontend, port)),
    );
  return [...own, ...ofServices];
}

type GatewayFacts = Pick<TraceQuery, 'isIsolated' | 'isUnprotected' | 'isRouted'>;

/**
 * Returns the effect of gateway modes on a trace. A gateway mode is a Docker network's option that decides what other
 * machines can reach (docs/reference/docker.md#gateway-modes). Each network and address family has its own, so a
 * container that is given by name can have several. It counts as `isolated` if all its addresses have that mode, and as
 * `routed` or `nat-unprotected` if one of them has.
 */
export function findGatewayFacts(
  { networks }: Pick<TraceSources, 'networks'>,
  { source, destination }: Pick<ParsedTrace, 'source' | 'destination'>,
  endpoints: readonly api.Endpoint[],
): GatewayFacts {
  const modesOf = (party: api.TraceParty): GatewayMode[] =>
    partyEndpoints(party, endpoints).flatMap(({ network, ipv4, ipv6 }) => {
      const modes = networks.list().find(({ name }) => name === network)?.gatewayModes;
      const addresses = party.address === undefined ? [ipv4, ipv6].filter(Boolean) : [party.address];
      return addresses.map((address) => modes?.[ipFamily(address)] ?? 'nat');
    });
  const [from, to] = [modesOf(source), modesOf(destination)];
  return {
    isIsolated: [from, to].some((modes) => modes.length > 0 && modes.every((mode) => mode === 'isolated')),
    isUnprotected: to.includes('nat-unprotected'),
    isRouted: to.includes('routed'),
  };
}

/**
 * Makes a complete request of the parts that a trace names. Returns undefined if no part is given. Throws UserError
 * TRACE_INVALID.
 */
export function parseTracedRequest(asked: api.TracedRequest = {}): Request | undefined {
  const { method, path, host, headers, operations, serverName, ...kafka } = asked;
  const isHttp = [method, path, host, headers, operations].some((part) => part !== undefined);
  const isKafka = Object.keys(kafka).length > 0;
  if (isKafka && (isHttp || serverName !== undefined))
    throw invalid(
      'the request has parts of several protocols',
      'give a Kafka request without parts of HTTP or TLS',
    );
  if (isKafka) return toKafkaRequest(kafka);
  if (isHttp) return toHttpRequest(asked);
  return serverName === undefined ? undefined : { kind: 'tls', serverName };
}

function toHttpRequest(asked: api.TracedRequest): Request {
  const {
    operations,
    method = operations === undefined ? 'GET' : 'POST',
    path = '/',
    host,
    headers = [],
  } = asked;
  if (!path.startsWith('/') && path !== '*')
    throw invalid('the path must begin with /', 'write a path such as /public/a');
  const fields = headers.map(parseHeader);
  const named = fields.find(([name]) => name.toLowerCase() === 'host')?.[1];
  return {
    kind: 'http',
    method,
    path,
    host: host ?? named ?? '',
    headers: fields,
    ...(operations !== undefined && { body: toBody(operations) }),
  };
}

function toBody(text: string): Operations {
  try {
    return parseOperations(text.trim().split(/\s+/));
  } catch (error) {
    if (!(error instanceof UserError)) throw error;
    throw invalid(
      `--operation: ${error.message}`,
      "write it as in 'push main', 'mutation addComment' or 'tool search'",
    );
  }
}

function parseHeader(text: string): [name: string, value: string] {
  const [, name, value = ''] = /^([\w!#$%&'*+.^`|~-]+)(?::(.*))?$/.exec(text.trim()) ?? [];
  if (name === undefined) throw invalid('a header has no valid name', 'write it as "X-Token: 123"');
  return [name, value.trim()];
}

function toKafkaRequest(asked: api.TracedRequest): Request {
  const { kafkaApiKey = '', kafkaApiVersion = 0, kafkaClientId = '', kafkaTopics = [] } = asked;
  const apiKey = /^\d{1,4}$/.test(kafkaApiKey)
    ? Number(kafkaApiKey)
    : KAFKA_API_KEYS.get(kafkaApiKey.toLowerCase());
  if (apiKey === undefined) {
    const problem =
      kafkaApiKey === '' ? 'a Kafka request needs an API key' : `unknown Kafka API key "${kafkaApiKey}"`;
    throw invalid(problem, 'write --kafka-api-key with a number, or a name such as produce or fetch');
  }
  return { kind: 'kafka', apiKey, apiVersion: kafkaApiVersion, clientID: kafkaClientId, topics: kafkaTopics };
}

function invalid(problem: string, hint: string): UserError {
  return new UserError('TRACE_INVALID', `trace: ${problem}`, { hint });
}
