/**
 * Lists all that a container can do among a fixed set of peers: its "reach". It follows the datapath, the DNS proxy and
 * the proxy for requests, so two setups can be compared without a model of what their rules mean.
 */
import { ICMP, TCP, UDP } from '../../base/core/index.ts';
import { DeclaredRules, type DeclaredSources } from '../declared/declared-rules.ts';
import { Presets } from '../declared/presets.ts';
import { parsePolicy } from '../parse/parse.ts';
import type { RequestFilter, TlsFilter } from '../requests/filter.ts';
import { decideRequest } from '../requests/match.ts';
import { NAMES } from '../requests/random-requests.test-support.ts';
import type { HttpRequest, KafkaRequest } from '../requests/request.ts';
import { passesOtherProtocols, treatName } from '../requests/server-name.ts';
import { compile } from './compile.ts';
import type { CompiledPolicy } from './compiled-policy.ts';
import { isResolvable, lookupDenials, resolvableNames, verdictWithoutSecrets } from './decide-name.ts';
import { decide, type Query } from './decide.ts';
import { PUBLIC_NAMES, selectsName } from './dns-name.ts';
import { findDenial } from './lookup-denial.ts';
import { contextOf, Identities } from './identities.test-support.ts';
import type { Peer, PolicyContext, PolicyMode } from './isolation.ts';
import { isPublicAddress, selectorsAt } from './public-address.ts';
import { decideFilter } from './request-entry.ts';
import { SubjectPolicy, resolver } from './resolve.ts';

export interface Setup extends Pick<DeclaredSources, 'mode' | 'checksServerNames'> {
  /** The container's identity labels. */
  labels: string[];
  /** Rules as a policy file has them. */
  imported: readonly object[];
  /** The entries of `weir allow`, for the label `weir:allow`. */
  allows: string[];
  /** The option `weir.egress` of its network. */
  network: string | undefined;
  policyMode: PolicyMode;
  sharesFilters: boolean;
}

/** A peer, and the DNS names that have resolved to its address. */
interface Target {
  title: string;
  peer: Peer;
  names: string[];
  isPublic?: boolean;
}

const ADDRESSES = {
  '203.0.113.1': ['a.io'],
  '203.0.113.2': ['api.a.io', 'b.io'],
  '10.1.2.3': ['api.a.io'],
  '192.0.2.7': [],
  '169.254.169.254': [],
};
const FLOWS = [
  ...[22, 53, 80, 443, 8443].map((port) => ({ protocol: TCP, port })),
  ...[53, 443].map((port) => ({ protocol: UDP, port })),
  { protocol: ICMP, port: 8 },
];
const HOSTS = ['a.io', 'api.a.io', 'b.io'];
const REQUESTS: Pick<HttpRequest, 'method' | 'path' | 'body'>[] = [
  { method: 'GET', path: '/a' },
  { method: 'PUT', path: '/b' },
  { method: 'POST', path: '/a', body: { kind: 'mcp', operations: ['tool x'] } },
];
const KAFKA: KafkaRequest = { kind: 'kafka', apiKey: 0, apiVersion: 9, clientID: 'c', topics: ['t'] };
const TOOL = ['a.io:443 GET', 'b.io:80', 'unwanted a.io:443 /a', 'unwanted b.io:443 /b', 'unwanted api.a.io'];
const PRESETS = new Presets([{ name: 'tool', path: 'tool.txt', text: TOOL.join('\n') }]);
const namesOfSecret = (): string[] => ['api.a.io'];

function targetsOf({ names: all }: CompiledPolicy, identities: Identities): Target[] {
  const outside = Object.entries(ADDRESSES).map(([address, names], at): Target => {
    const range = identities.of({ kind: 'address', address });
    const selectors = selectorsAt(
      address,
      names.flatMap((name) => all.selecting(name)),
    );
    const named = { id: 0x1ff_0000 + at, labels: [], named: { selectors, within: range.cidr } };
    return {
      title: address,
      names,
      peer: selectors.length > 0 ? named : range,
      isPublic: isPublicAddress(address),
    };
  });
  const labels = ['container:role=a', 'weir:name=db', 'weir:network=front'];
  return [
    ...outside,
    { title: 'host', names: [], peer: identities.of({ kind: 'reserved', name: 'host' }) },
    { title: 'db', names: [], peer: { id: 300, labels } },
  ];
}

const knownRequests = new Map<string, string[]>();

/** Returns the requests for a host that pass an HTTP filter. Most filters occur many times, so results are kept. */
function requestsTo(host: string, filter?: RequestFilter): string[] {
  const key = host + JSON.stringify(filter ?? '');
  const passing =
    knownRequests.get(key) ??
    REQUESTS.filter(
      (each) => !filter || decideRequest(filter, { kind: 'http', host, headers: [], ...each }).isAllowed,
    ).map(({ method, path }) => `${method} ${host}${path}`);
  knownRequests.set(key, passing);
  return passing;
}

const EVERYTHING = ['any protocol', 'Kafka', ...HOSTS.flatMap((host) => requestsTo(host))];

function throughTls(filter: TlsFilter, { names, isPublic }: Target): string[] {
  const selects = (pattern: string, name: string): boolean =>
    pattern === '' || (selectsName(pattern, name) && (pattern !== PUBLIC_NAMES || isPublic === true));
  const mayPass = (filter.passthroughTo ?? []).every((list) =>
    list.some((pattern) => names.some((name) => selects(pattern, name))),
  );
  const isAtAddress = (name: string): boolean =>
    names.includes(name) && filter.layers.every((layer) => layer.some(({ match }) => selects(match, name)));
  const requests = HOSTS.flatMap((host) => {
    const treatment = treatName(filter, host, namesOfSecret);
    if (treatment.action !== 'open') return treatment.action === 'pass' && mayPass ? requestsTo(host) : [];
    if (treatment.isResolved && !isAtAddress(host)) return [];
    const passing = requestsTo(host, treatment.filter);
    return [...passing, ...treatment.secrets.flatMap((key) => passing.map((each) => `${each} with ${key}`))];
  });
  return [...requests, ...(mayPass && passesOtherProtocols(filter) ? ['any protocol', 'Kafka'] : [])];
}

function through(filter: RequestFilter | undefined, target: Target): string[] {
  if (filter === undefined) return EVERYTHING;
  if (filter.kind === 'tls') return throughTls(filter, target);
  if (filter.kind === 'http') return HOSTS.flatMap((host) => requestsTo(host, filter));
  return decideRequest(filter, KAFKA).isAllowed ? ['Kafka'] : [];
}

/** Returns the names that the agent resolves for a query that the datapath has sent to it. */
function resolved(policy: CompiledPolicy, self: Peer, query: Query, context: PolicyContext): string[] {
  const { peer: server, sameNetwork, protocol, isAuthenticated = false } = query;
  const seen = {
    server,
    sameNetwork,
    protocol,
    isAuthenticated,
    isOfDocker: false,
    published: false,
    isMixed: false,
  };
  const verdict = verdictWithoutSecrets(policy, self, seen, context);
  if (verdict !== undefined) return verdict === 'deny' ? [] : NAMES;
  const lists = resolvableNames(policy, self, seen, context);
  const denials = lookupDenials(new SubjectPolicy(policy, self, [], context));
  return NAMES.filter((name) => isResolvable(lists, name) && findDenial(denials, name, 'name') === 0);
}

/** What passes on one kind of connection, such as `GET a.io/a`, and the kind of its filter. */
export interface Passage {
  traffic: string[];
  kind?: RequestFilter['kind'] | undefined;
  hasDenials?: boolean;
  /** Whether a denial has chosen the protocol, and so has closed the port if a list that only restricts names another. */
  isChosenByDenial?: boolean;
}

/** Returns the container of a setup, with its rules. */
export function compiled({ labels, imported, allows, network, policyMode, mode, checksServerNames }: Setup): {
  self: Peer;
  policy: CompiledPolicy;
  context: PolicyContext;
} {
  const declared = new DeclaredRules({
    mode,
    ...(checksServerNames !== undefined && { checksServerNames }),
    presets: PRESETS,
    deniesMetadata: true,
    namesOfSecret,
    allowsOf: () => allows,
    optionsOf: () => (network === undefined ? {} : { egress: network }),
  });
  const self = { id: 1_000, labels: [...labels, 'weir:network=front'] };
  const policy = compile([...parsePolicy(JSON.stringify(imported), 'f'), ...declared.of(self.labels)]);
  return { self, policy, context: contextOf({ mode: policyMode }) };
}

/** Returns what passes, by connections such as `egress 203.0.113.1 443/6`. */
export function reach(setup: Setup): Map<string, Passage> {
  const [{ self, policy, context }, { sharesFilters }] = [compiled(setup), setup];
  const identities = new Identities(policy.cidrs);
  const targets = targetsOf(policy, identities);
  const peers = [...targets.map(({ peer }) => peer), ...identities.ranges];
  const { entries, requests } = resolver(policy, peers, context, { sharesFilters })(self);
  const passage = (query: Query, target: Target): Passage => {
    const { verdict, redirected } = decide(entries, query);
    if (verdict === 'deny') return { traffic: [] };
    if (redirected) return { traffic: resolved(policy, self, query, context) };
    const filter = decideFilter(requests, query);
    const traffic = through(filter, target);
    if (query.port === 53) return { traffic: traffic.includes('any protocol') ? NAMES : [] };
    if (filter === undefined) return { traffic };
    const { kind, layers, limits, denied } = filter;
    const isChosenByDenial = denied ? layers.length === 0 : limits === 1 && layers.flat().length === 0;
    return { traffic, kind, hasDenials: denied !== undefined, isChosenByDenial };
  };
  const passages = new Map<string, Passage>();
  for (const target of targets)
    for (const direction of ['ingress', 'egress'] as const)
      for (const flow of FLOWS) {
        const { peer, title } = target;
        const query = {
          ...flow,
          direction,
          peer,
          sameNetwork: title === 'db',
          isAuthenticated: title === 'host',
        };
        passages.set(`${direction} ${title} ${flow.port}/${flow.protocol}`, passage(query, target));
      }
  return passages;
}
