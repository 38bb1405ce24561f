/** Describes containers and their rules as the resolver needs them (resolver/protocol.ts). */
import { createHash } from 'node:crypto';
import { remembering, TCP, UDP } from '../../../base/core/index.ts';
import type { Endpoint, Owner } from '../../../network/datapath/index.ts';
import {
  type GrantTable,
  isProtectRule,
  lookupDenials,
  ONLY_LABELS,
  SubjectPolicy,
} from '../../../policy/index.ts';
import type { NamesOptions } from '../options.ts';
import {
  type Client,
  pathKey,
  type QueryPath,
  type ServerRules,
  type Subject,
} from '../resolver/protocol.ts';
import type { DnsRules } from '../rules/dns-rules.ts';
import { type DnsServer, publicServer } from '../rules/dns-server.ts';
import { gatewayServers } from '../rules/gateways.ts';
import { allowedNames } from '../rules/proxied-names.ts';
import type { ResolverItems } from './items.ts';

const PROTOCOLS = [UDP, TCP];
const NO_GRANTS: GrantTable = {
  selectors: new Map(),
  ranges: new Map(),
  onlyPublic: 0n,
  intercepted: 0n,
  interceptsAll: false,
};

export interface DescriptionParts extends Pick<NamesOptions, 'datapath' | 'files' | 'runtime'> {
  items: ResolverItems;
  dnsRules: Pick<DnsRules, 'at'>;
  /** Returns the servers that Docker queries from the host for a container. */
  hostServersOf: (endpoint: Endpoint) => readonly string[];
  /** Returns who receives the queries to an address. */
  serversAt: (server: string, protocol: number) => readonly DnsServer[];
  /** Whether the host has an upstream proxy. */
  isProxied: boolean;
}

/** The keys of lists of name patterns. Many paths and containers share a list, which can have thousands of names. */
const selectorKeys = new WeakMap<readonly string[], string>();

/** Sets the item for a list of name patterns, and returns its key. */
function setSelectors({ items }: DescriptionParts, list: readonly string[]): string {
  const key = selectorKeys.get(list) ?? createHash('sha1').update(list.join()).digest('base64');
  selectorKeys.set(list, key);
  if (items.get('selectors', key) === undefined) items.set('selectors', key, list);
  return key;
}

/** Returns the keys of the lists of name patterns that a client refers to. */
export function selectorsOf({ paths, elsewhere }: Client): string[] {
  const all = [paths, ...elsewhere.values()].flatMap((each) => [...each.values()]);
  return all.flatMap(({ lists }) => lists);
}

export function describeSubject(
  parts: DescriptionParts,
  { identity: id, labels }: Owner,
): Omit<Subject, 'isLoading'> {
  const { compiled, context, named } = parts.datapath.enforcement;
  const [policy, peers] = [new SubjectPolicy(compiled, { id, labels }, [], context), named.subjects.get(id)];
  const isProtected = policy.rules.some(({ rule }) => isProtectRule(rule));
  const proxied = parts.isProxied &&
    peers !== undefined && { proxied: setSelectors(parts, allowedNames(policy.rules)) };
  return {
    grants: peers?.grants.table ?? NO_GRANTS,
    peers: new Map(peers?.all.map((peer) => [peer.grants, peer.id])),
    denials: lookupDenials(policy),
    // The user of a sandbox waits for each lookup, and musl takes 5 s to report a temporary error.
    temporary: labels.includes(`${ONLY_LABELS}=true`) ? 'never' : isProtected ? 'always' : 'mail',
    ...proxied,
  };
}

/** `asked` are the paths on which the container has sent queries, beside those to its own servers. */
export function describeClient(
  parts: DescriptionParts,
  { endpoint, owner }: { endpoint: Endpoint; owner: Owner },
  asked: Iterable<QueryPath>,
): Omit<Client, 'namespace'> {
  const { datapath, runtime } = parts;
  const [hasNames, allowsDns] = [
    datapath.enforcement.hasNames(owner.identity),
    datapath.enforcement.allowsDns(owner.identity),
  ];
  const gateways = gatewayServers(parts, endpoint);
  const hasRules = hasNames || !allowsDns;
  return {
    addresses: endpoint.addresses,
    container: owner.containerId,
    number: datapath.endpoints.containerNumber(endpoint.key, owner.containerId),
    identity: owner.identity,
    groups: owner.groups,
    hasNames,
    allowsDns,
    isAudited: owner.audit === true || datapath.audit,
    isBridged: endpoint.isBridged === true,
    isPod: owner.isPod === true,
    noWorld: owner.noWorld,
    searchDomains: hasRules ? runtime.searchDomainsOf(owner.containerId) : [],
    paths: hasRules
      ? describePaths(parts, { endpoint, owner, gateways }, hasNames ? asked : undefined)
      : new Map(),
    elsewhere: hasNames ? describeElsewhere(parts, { endpoint, owner }) : new Map(),
    gateways,
  };
}

function withKeys(parts: DescriptionParts, rules: ServerRules<string[]>): ServerRules {
  return { ...rules, lists: rules.lists.map((list) => setSelectors(parts, list)) };
}

/** `asked` is undefined if the datapath does not redirect the queries that the container sends to a server itself. */
function describePaths(
  parts: DescriptionParts,
  { gateways, ...client }: { endpoint: Endpoint; owner: Owner } & Pick<Client, 'gateways'>,
  asked: Iterable<QueryPath> | undefined,
): Client['paths'] {
  const { dnsRules, files, hostServersOf, runtime, serversAt } = parts;
  const { containerId } = client.owner;
  const own = asked === undefined ? [] : runtime.dnsServersOf(containerId);
  const pathsTo = (servers: readonly string[], isOfDocker: boolean): QueryPath[] =>
    [...new Set(servers)].flatMap((server) =>
      PROTOCOLS.map((protocol) => ({ server, protocol, isOfDocker })),
    );
  const forwarded = [...hostServersOf(client.endpoint), ...[...gateways.values()].flat()];
  const movedServer = remembering(
    (server: string) => files.dnsServers.movedServer(containerId, server) ?? '',
  );
  const describe = (path: QueryPath): ServerRules => {
    const isTrusted = path.isOfDocker || own.includes(path.server);
    const rules = dnsRules.at(serversAt(path.server, path.protocol), { ...path, ...client }, isTrusted);
    const movedTo = isTrusted ? movedServer(path.server) : '';
    return { ...withKeys(parts, rules), ...(movedTo !== '' && { movedTo }) };
  };
  const paths = [...pathsTo(forwarded, true), ...pathsTo(own, false), ...(asked ?? [])];
  return new Map(paths.map((path) => [pathKey(path), describe(path)]));
}

function describeElsewhere(
  parts: DescriptionParts,
  client: { endpoint: Endpoint; owner: Owner },
): Client['elsewhere'] {
  const { datapath, dnsRules } = parts;
  const { ranges = [] } = datapath.enforcement.named.subjects.get(client.owner.identity)?.grants.table ?? {};
  // CIDRs with the same grants have the same rules, so one of them will do.
  const examples = new Map([
    ...Array.from(ranges, ([cidr, grants]) => [grants, cidr] as const),
    [0n, undefined],
  ]);
  const describe = (cidr: string | undefined, protocol: number): ServerRules =>
    withKeys(
      parts,
      dnsRules.at([publicServer(datapath, cidr)], { ...client, protocol, isOfDocker: false }, false),
    );
  return new Map(
    Array.from(examples, ([grants, cidr]) => [
      grants,
      new Map(PROTOCOLS.map((each) => [each, describe(cidr, each)])),
    ]),
  );
}
