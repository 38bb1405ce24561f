/** Connections and requests between the container `job` and a peer: the flow of their denial, and their real verdict. */
import { type api, DROP_DNS_NAME, DROP_POLICY_DENIED, REASON_DENIED } from '../../base/core/index.ts';
import {
  compile,
  type CompiledPolicy,
  DeclaredRules,
  type Direction,
  type HttpRequest,
  type Rule,
  trace,
  type TracePort,
  type TraceQuery,
} from '../../policy/index.ts';

export interface Attempt {
  direction: Direction;
  peer: keyof typeof PEERS;
  port: number;
  protocol: TracePort['protocol'];
  request?: Pick<HttpRequest, 'method' | 'path' | 'body'> | undefined;
  /** The SNI or HTTP host, if it is not api.test. */
  asks?: string;
  /** Set if the denial is that of the DNS query for api.test. */
  isLookup?: true;
}

/** The labels of `job`, and the imported rules. */
export interface Setup {
  labels: string[];
  rules: Rule[];
}

export const context = { mode: 'default', groupOf: () => 0 } as const;
export const declared = new DeclaredRules({ mode: 'on', checksServerNames: true, optionsOf: () => ({}) });

const NETWORK = 'weir:network=shop';
const outside = (ip: string): api.FlowPeer => ({ ip, identity: 2, labels: ['reserved:world'] });
const container = (containerName: string, ...labels: string[]): api.FlowPeer => ({
  ip: '10.0.0.3',
  identity: 300,
  containerName,
  labels: [`weir:name=${containerName}`, NETWORK, ...labels],
});
export const PEERS = {
  address: outside('192.0.2.9'),
  address6: outside('2001:db8::9'),
  site: { ...outside('192.0.2.10'), dnsNames: ['api.test'] },
  container: container('db'),
  entityName: container('world'),
  dottedName: container('a.b'),
  service: container(
    'shop-web-1',
    'container:com.docker.compose.service=web',
    'container:com.docker.compose.project=shop',
  ),
  namesake: container(
    'blog-web-1',
    'container:com.docker.compose.service=web',
    'container:com.docker.compose.project=blog',
  ),
  serviceLikeContainer: container('shop-db-1', 'container:com.docker.compose.service=db'),
  host: { ip: '10.0.0.1', identity: 1, labels: ['reserved:host'] },
  namedHost: { ip: '10.0.0.1', identity: 1, labels: ['reserved:host'], dnsNames: ['api.test'] },
};

function findEnds({ direction, peer }: Attempt, { labels }: Setup): [api.FlowPeer, api.FlowPeer] {
  const job = container('job', ...labels);
  return direction === 'egress' ? [job, PEERS[peer]] : [PEERS[peer], job];
}

const isToSite = ({ direction, peer }: Attempt): boolean => direction === 'egress' && peer === 'site';

export function denialOf(attempt: Attempt, setup: Setup): api.Flow {
  const { direction, port, protocol, request, isLookup } = attempt;
  const [source, destination] = findEnds(attempt, setup);
  const flow: api.Flow = {
    ...{ time: '', type: 'drop', verdict: 'dropped', reason: '', reasonCode: DROP_POLICY_DENIED },
    ...{ direction, protocol, ctState: 'new', rule: 0, ruleLabels: [], policyRevision: 1 },
    ...{ length: 60, interface: '', summary: '', source, destination: { ...destination, port } },
  };
  if (isLookup) {
    const server = { ...(direction === 'egress' ? outside('192.0.2.53') : destination), port: 53 };
    return { ...flow, protocol: 'UDP', destination: server, reasonCode: DROP_DNS_NAME, dnsName: 'api.test' };
  }
  if (request === undefined) return flow;
  const { body, ...line } = request;
  const details = {
    ...(isToSite(attempt) && port === 443 && { serverName: 'api.test' }),
    ...(body && 'operations' in body && { bodyKind: body.kind, operations: [...body.operations] }),
  };
  return {
    ...flow,
    type: 'l7',
    verdict: 'denied',
    reason: REASON_DENIED,
    request: { kind: 'http', host: 'api.test', ...line, ...details },
  };
}

/** Returns what the client sends: the request, or else what is usual on the ports of a site. */
function sent(attempt: Attempt): Partial<TraceQuery> {
  const { port, protocol, request, asks = 'api.test' } = attempt;
  const http = { kind: 'http' as const, host: asks, headers: [], method: 'GET', path: '/', ...request };
  const isSite = isToSite(attempt) && protocol === 'TCP';
  if (isSite && port === 443)
    return { serverName: asks, request: request ? http : { kind: 'tls', serverName: asks } };
  return request || (isSite && port === 80) ? { request: http } : {};
}

function traceLabels({ labels, ip }: api.FlowPeer): string[] {
  return labels.includes('reserved:world') ? [`cidr:${ip}`] : labels;
}

export function toQuery(attempt: Attempt, setup: Setup): TraceQuery {
  const [source, destination] = findEnds(attempt, setup);
  const dports = [{ port: attempt.port, protocol: attempt.protocol }];
  return {
    source: traceLabels(source),
    destination: [...(isToSite(attempt) ? ['fqdn:api.test'] : []), ...traceLabels(destination)],
    dports,
    publishedPorts: dports,
    ...sent(attempt),
  };
}

export function compileSetup({ labels, rules }: Setup): CompiledPolicy {
  return compile([...rules, ...declared.of(container('job', ...labels).labels)]);
}

/** Returns the function that decides whether an attempt passes these rules. */
export function passesUnder(setup: Setup): (attempt: Attempt) => boolean {
  const policy = compileSetup(setup);
  return (attempt) => trace(policy, toQuery(attempt, setup), context).verdict !== 'denied';
}
