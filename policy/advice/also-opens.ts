/**
 * Describes what an advised rule opens besides the denied flow, because rules cannot always be that narrow. Each text completes
 * the sentence "It also opens …". The texts describe the item of a label; the same advice in a policy file opens no more.
 */
// past the index: see peers.ts
import type { api } from '../../base/core/index.ts';
import { openedAtForge, openedForge } from './forges.ts';
import { HIDDEN, requestPattern } from './path-pattern.ts';

export const HTTP = 80;
export const HTTPS = 443;
const DNS = 53;

/** Returns what the port of a flow opens. `name` is set if the server is written as a DNS name. */
export function openedByPort(flow: api.Flow, name: string | undefined): string[] {
  if (name === undefined || flow.request?.kind === 'http') return [];
  return [...openedAddresses(flow, name), ...openedForge(name, flow)];
}

function openedAddresses({ protocol, destination: { port }, source }: api.Flow, name: string): string[] {
  if (protocol !== 'TCP' || (port !== HTTP && port !== HTTPS)) return openedSites(name);
  // Where the proxy inspects all HTTPS, it passes nothing else.
  if (port === HTTP || source.labels.includes('weir:inspect=all')) return [];
  return [`protocols other than TLS on port ${HTTPS} at the addresses of ${name}`];
}

/** Returns what a rule for a DNS name opens if the proxy does not check that name. */
export function openedSites(name: string): string[] {
  return [`that port of other sites at the addresses of ${name}`];
}

/** Returns what a rule opens among the requests or lookups that a connection carries. */
export function openedRequests({ request, destination }: api.Flow, isNamed: boolean): string[] {
  if (request?.kind === 'http') return openedHttp(request, isNamed);
  if (request?.kind !== 'kafka') return destination.port === DNS ? ['lookups of every name'] : [];
  return [
    ...(['produce', 'fetch'].includes(request.apiKey) ? ['the other Kafka requests of that role'] : []),
    ...(request.topics.length === 0 ? ['every topic'] : []),
  ];
}

function openedHttp(request: api.FlowHttp, isNamed: boolean): string[] {
  const { path, bodyKind, operations = [] } = request;
  const hasHidden = [path.replace(/\?.*/s, ''), ...operations].some((text) => text.includes(HIDDEN));
  return [
    ...openedAtForge(request),
    ...requestPattern(request).opens,
    // With other operations than those of MCP, the proxy refuses a query string.
    ...(bodyKind === undefined || bodyKind === 'mcp' ? ['any query string'] : []),
    ...(isNamed ? [] : ['any Host header']),
    ...(hasHidden ? [`any text in place of ${HIDDEN}`] : []),
    ...(operations.includes('query') ? ['every GraphQL query'] : []),
    ...(bodyKind === 'mcp' ? ['the start, the lists, the event stream and the end of an MCP session'] : []),
  ];
}

/** Returns the other containers that a peer stands for. `text` is the peer in a label, and `selector` in a policy file. */
export function openedContainers(selector: Record<string, string>, text: string | undefined): string[] {
  const [[key, name]] = Object.entries(selector) as [[string, string]];
  const isExact = text === undefined || text.includes(`${key}=`);
  if (!isExact) return [`every container and service named ${name} on a shared network`];
  if (key === 'weir:name') return [];
  const hasProject = text === undefined || key.startsWith('k8s:');
  return [hasProject ? `every replica of ${name}` : `every service named ${name} on its network`];
}

const ENTITIES = new Map([
  ['host', ['every address of the host']],
  ['remote-node', ['every other host of the cluster']],
  ['hidden', ['every client that Docker hides, also those of IPv6 at a container without IPv6']],
  ['world', ['every outside address, also of the LAN']],
]);

/** Returns what a peer stands for if it is an entity, such as `host`. */
export function openedEntity(peer: string): string[] {
  return ENTITIES.get(peer) ?? [];
}
