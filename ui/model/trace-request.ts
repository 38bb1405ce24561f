/**
 * Turns a denied flow into a request for `weir policy trace`, which gives today's verdict on the same connection, request
 * or lookup without new traffic.
 */
import type { api } from '../../base/core/index.ts';
// past the index: the index needs Node.js
import { lacksRule } from '../../policy/advice/allowance.ts';
import { hostEntity, isContainer, labelValues, refusedLookup } from '../../policy/advice/peers.ts';
import { DNS_PORT, isPolicyDenial } from './flow-text.ts';
import { destinationName } from './party.ts';

/** A lookup has no port. This is the one that the advice for it allows. */
const HTTPS: api.TracePort = { port: 443, protocol: 'TCP' };

/** Returns an end of the trace. A container is given by name, which outlasts its labels and its address. */
function traceParty(peer: api.FlowPeer, other: api.FlowPeer): api.TraceParty | undefined {
  if (peer.cluster !== undefined || peer.hidden === true) return undefined;
  // containers see their host at the address of a gateway, which is the same on other hosts
  if (hostEntity(peer) !== undefined && isContainer(other)) return undefined;
  if (!isContainer(peer)) return { address: peer.ip };
  const name = peer.containerName || labelValues(peer.labels, 'weir:name')[0];
  return name === undefined ? undefined : { endpoint: `container-name:${name}` };
}

function traceDestination(flow: api.Flow): api.TraceParty | undefined {
  const party = traceParty(flow.destination, flow.source);
  const isOutside = party?.address !== undefined && hostEntity(flow.destination) === undefined;
  // a deny rule may cover the address, and not the name
  const name = isOutside && lacksRule(flow) ? destinationName(flow) : undefined;
  return name === undefined ? party : { labels: [`fqdn:${name}`] };
}

function tracePort({ protocol, destination: { port }, icmp }: api.Flow): api.TracePort | undefined {
  if (icmp !== undefined) return { port: icmp.type, protocol: protocol === 'ICMPv6' ? protocol : 'ICMP' };
  const hasPorts = protocol === 'TCP' || protocol === 'UDP' || protocol === 'SCTP';
  return hasPorts && port !== undefined ? { port, protocol } : undefined;
}

/** Returns undefined if the flow lacks a part that rules can match: the values of a query, or a body. */
function tracedRequest(request: api.FlowRequest): api.TracedRequest | undefined {
  if (request.kind === 'tls') return { serverName: request.serverName };
  if (request.kind === 'kafka') {
    const { apiKey, apiVersion, clientID, topics } = request;
    return { kafkaApiKey: apiKey, kafkaApiVersion: apiVersion, kafkaClientId: clientID, kafkaTopics: topics };
  }
  const { method, path, host, serverName, bodyKind, bodyProblem } = request;
  if (path.includes('?') || (bodyKind ?? bodyProblem) !== undefined) return undefined;
  return { method, path, host, ...(serverName !== undefined && { serverName }) };
}

/** Returns the request, or undefined if a trace cannot describe the flow exactly. */
export function traceRequest(flow: api.Flow): api.TraceRequest | undefined {
  const name = refusedLookup(flow);
  const source = traceParty(
    flow.source,
    name === undefined ? flow.destination : { ...flow.source, labels: [] },
  );
  if (source === undefined || !isPolicyDenial(flow)) return undefined;
  if (name !== undefined) return { source, destination: { labels: [`fqdn:${name}`] }, dports: [HTTPS] };
  const [destination, port] = [traceDestination(flow), tracePort(flow)];
  // rules on names decide on a query, also if its port is open
  if (destination === undefined || port === undefined || port.port === DNS_PORT) return undefined;
  if (flow.request === undefined) return { source, destination, dports: [port] };
  const request = tracedRequest(flow.request);
  return request && { source, destination, dports: [port], request };
}

/** Returns today's verdict on a denied flow. Resolves to undefined if a trace cannot tell, and rejects if `trace` does. */
export async function traceDenial(
  flow: api.Flow,
  trace: (request: api.TraceRequest) => Promise<Pick<api.TraceResult, 'verdict'>>,
): Promise<api.TraceResult['verdict'] | undefined> {
  const request = traceRequest(flow);
  if (request === undefined) return undefined;
  let { verdict } = await trace(request);
  const serverName = destinationName(flow);
  // a rule for a site sends HTTPS to the proxy, which decides on the name in the handshake
  if (
    verdict === 'redirected' &&
    request.request === undefined &&
    request.dports?.[0]?.port === HTTPS.port &&
    serverName !== undefined
  )
    ({ verdict } = await trace({ ...request, request: { serverName } }));
  if (verdict !== 'allowed' || refusedLookup(flow) === undefined) return verdict;
  // a rule that opens the port to every server allows no lookup, so the rule must be one for this name
  const other = await trace({ ...request, destination: { labels: ['fqdn:any.invalid'] } });
  return other.verdict === 'denied' ? verdict : undefined;
}
