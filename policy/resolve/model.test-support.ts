/**
 * Reference model of policy verdicts: evaluates the rules one by one for a single packet. It does not use map entries,
 * prefixes or identities, and imports only types from the code under test.
 */
import { isIPv6 } from 'node:net';
import { contains } from '../../base/core/ranges.test-support.ts';
import { isNameOf } from '../requests/random-requests.test-support.ts';
import { isPublicAddress } from './public-address.ts';
import type { CidrRange, EgressItem, IcmpRule, IngressItem, LabelSelector, PortRule, Rule } from '../rule.ts';

type ModelReserved = 'host' | 'world' | 'remote-node' | 'health' | 'unmanaged' | 'kube-apiserver' | 'ingress';

export type ModelPeer =
  /** `labels`: [source, key, value]. */
  | { kind: 'endpoint'; labels: [string, string, string][]; networks: string[] }
  | { kind: 'init' }
  | { kind: 'reserved'; name: ModelReserved }
  /** `name` has resolved to the address. */
  | { kind: 'address'; address: string; name?: string };

export interface ModelPacket {
  direction: 'ingress' | 'egress';
  subject: ModelPeer;
  peer: ModelPeer;
  protocol: number;
  port: number;
  /** Whether the connection uses a published port of the host. */
  published?: boolean;
  /** Network of the destination address. Default: any network that both are on. */
  network?: string;
  /** Whether the peer is a container of another host, and the path is not encrypted. */
  isInClear?: boolean;
}

export interface ModelContext {
  mode: 'default' | 'always' | 'never';
  /** Networks without isolation. */
  open: readonly string[];
  /** Networks with `enable_icc=false`. */
  closed: readonly string[];
}

export interface ModelVerdict {
  reason: 0 | 133 | 181 | 189;
  /** 1-based numbers of the rules with this verdict; 0 is the default isolation. */
  because: number[];
}

export function model(rules: Rule[], packet: ModelPacket, context: ModelContext): ModelVerdict {
  const { direction, subject } = packet;
  const selecting = rulesFor(subject, rules, context);
  const required = selecting.flatMap(({ rule }) => requirementsOf(rule, direction));
  const rulesMatching = (
    items: (rule: Rule) => (IngressItem | EgressItem)[] | undefined,
    requires: LabelSelector[],
  ): number[] =>
    selecting
      .filter(({ rule }) => (items(rule) ?? []).some((item) => fits(item, packet, { ...context, requires })))
      .map(({ number }) => number);
  const denying = rulesMatching((rule) => (direction === 'ingress' ? rule.ingressDeny : rule.egressDeny), []);
  if (denying.length > 0) return { reason: 181, because: denying };
  const allowing = rulesMatching((rule) => (direction === 'ingress' ? rule.ingress : rule.egress), required);
  const enforced =
    context.mode === 'always' ||
    subject.kind === 'init' ||
    selecting.some(({ rule }) => {
      const has =
        direction === 'ingress' ? (rule.ingress ?? rule.ingressDeny) : (rule.egress ?? rule.egressDeny);
      return rule.enableDefaultDeny?.[direction] ?? has !== undefined;
    });
  if (!enforced && (packet.published || passesByDefault(packet, context))) allowing.push(0);
  if (allowing.length === 0) return { reason: 133, because: [] };
  const items = selecting.flatMap(({ rule, number }) =>
    (rule[direction] ?? []).map((item: Item) => ({ item, number })),
  );
  const matching = items.filter(({ item }) => fits(item, packet, { ...context, requires: required }));
  const refusing = refusingRules(matching, packet);
  return refusing.length > 0 ? { reason: 189, because: refusing } : { reason: 0, because: allowing };
}

type Item = IngressItem & EgressItem;

function rulesFor(
  subject: ModelPeer,
  rules: Rule[],
  { mode }: ModelContext,
): { rule: Rule; number: number }[] {
  return rules
    .map((rule, at) => ({ rule, number: at + 1 }))
    .filter(({ rule }) => mode !== 'never' && selects(rule.endpointSelector ?? {}, subject));
}

/** An item, and one element of its `toPorts` if it has some. */
export interface ModelPart {
  item: Item;
  portRule: PortRule | undefined;
}

/** Returns the parts of the rules that allow a packet. */
export function allowingParts(rules: Rule[], packet: ModelPacket, context: ModelContext): ModelPart[] {
  const own = rulesFor(packet.subject, rules, context).map(({ rule }) => rule);
  const requires = own.flatMap((rule) => requirementsOf(rule, packet.direction));
  return own
    .flatMap((rule): Item[] => rule[packet.direction] ?? [])
    .filter((item) => fits(item, packet, { ...context, requires }))
    .flatMap((item): ModelPart[] =>
      item.toPorts?.length
        ? item.toPorts.filter((each) => isPortOf([each], packet)).map((portRule) => ({ item, portRule }))
        : [{ item, portRule: undefined }],
    );
}

/** Whether the packet is a query that the agent handles, because rules name DNS names or the cluster's DNS server. */
export function handlesDns(rules: Rule[], packet: ModelPacket, context: ModelContext): boolean {
  const { direction, subject, protocol, port } = packet;
  if (direction !== 'egress' || port !== 53 || ![6, 17].includes(protocol)) return false;
  return rulesFor(subject, rules, context)
    .flatMap(({ rule }) => rule.egress ?? [])
    .some(
      ({ toFQDNs = [], toPorts = [], toEndpoints = [] }) =>
        toFQDNs.length > 0 ||
        toPorts.some((each) => each.rules?.dns !== undefined) ||
        toEndpoints.some(({ matchLabels }) => matchLabels?.['k8s-app'] === 'kube-dns'),
    );
}

const MILDEST_FIRST = ['disabled', 'required', 'test-always-fail'];

/** Of the matching items with a mode, those decide that have the fewest ports, then peers, then the strictest mode. */
function refusingRules(matching: { item: Item; number: number }[], packet: ModelPacket): number[] {
  const strictness = ({ authentication }: Item): number => MILDEST_FIRST.indexOf(authentication!.mode);
  let best = matching.filter(({ item }) => item.authentication !== undefined);
  for (const rank of [(item: Item) => -portCountOf(item, packet), narrownessOf, strictness]) {
    const highest = Math.max(...best.map(({ item }) => rank(item)));
    best = best.filter(({ item }) => rank(item) === highest);
  }
  const { peer, isInClear = false } = packet;
  const isKnown =
    peer.kind === 'reserved' ? !['world', 'remote-node'].includes(peer.name) : peer.kind !== 'address';
  const passed = isKnown && !isInClear ? ['disabled', 'required'] : ['disabled'];
  return best.filter(({ item }) => !passed.includes(item.authentication!.mode)).map(({ number }) => number);
}

/** Returns the size of the smallest set of ports that has the packet. A range counts as its aligned blocks. */
function portCountOf(item: Item, packet: ModelPacket): number {
  if (!hasPortsOrTypes(item)) return Infinity;
  const specs = (item.toPorts ?? [])
    .flatMap(({ ports }) => ports)
    .filter((spec) => isPortOf([{ ports: [spec] }], packet));
  const sizes = specs.map(({ port, endPort, protocol }) => {
    const first = NAMES[port] ?? Number(port);
    if (first === 0) return protocol === 'ANY' ? Infinity : 65_536;
    const startOf = (size: number): number => packet.port - (packet.port % size);
    let size = 65_536;
    while (startOf(size) < first || startOf(size) + size - 1 > (endPort ?? first)) size /= 2;
    return size;
  });
  return specs.length === 0 ? 1 : Math.min(...sizes);
}

function cidrsOf(item: Item): string[] | undefined {
  return item.fromCIDR ?? item.toCIDR ?? (item.fromCIDRSet ?? item.toCIDRSet)?.map(({ cidr }) => cidr);
}

function narrownessOf(item: Item): number {
  const entities = item.fromEntities ?? item.toEntities;
  const selectors = item.fromEndpoints ?? item.toEndpoints;
  const cidrs = cidrsOf(item);
  if (![entities, selectors, cidrs, item.toFQDNs].some(Boolean) || entities?.includes('all')) return 0;
  const isWide = [
    entities?.some((entity) => /^(world|cluster)/.test(entity)),
    selectors?.some((selector) => keysOf(selector).length === 0),
    cidrs?.some((cidr) => cidr.endsWith('/0')),
  ];
  return isWide.includes(true) ? 1 : 2;
}

function requirementsOf(rule: Rule, direction: 'ingress' | 'egress'): LabelSelector[] {
  const items: (IngressItem & EgressItem)[] = (direction === 'ingress' ? rule.ingress : rule.egress) ?? [];
  return items.flatMap((item) => item.fromRequires ?? item.toRequires ?? []);
}

interface MatchContext extends ModelContext {
  /** Peers of allow rules must match these selectors too. */
  requires: LabelSelector[];
}

function passesByDefault(packet: ModelPacket, context: ModelContext): boolean {
  const { direction, peer } = packet;
  if (isOnDestinationNetwork(packet, context) || (peer.kind === 'reserved' && peer.name === 'host'))
    return true;
  const isOtherHost = peer.kind === 'reserved' && peer.name === 'remote-node';
  return direction === 'egress' && (isOutside(peer) || isOtherHost);
}

function withoutClosed(peer: ModelPeer, { closed }: ModelContext): ModelPeer {
  if (peer.kind !== 'endpoint') return peer;
  return { ...peer, networks: peer.networks.filter((network) => !closed.includes(network)) };
}

function isOutside(peer: ModelPeer): boolean {
  return peer.kind === 'address' || (peer.kind === 'reserved' && peer.name === 'world');
}

function shareNetwork(a: ModelPeer, b: ModelPeer, { open }: ModelContext): boolean {
  if (a.kind !== 'endpoint' || b.kind !== 'endpoint') return false;
  const isOpen = (network: string): boolean => open.includes(network);
  if (a.networks.some(isOpen) && b.networks.some(isOpen)) return true;
  return a.networks.some((network) => b.networks.includes(network));
}

/** Whether the client is on the network of the destination address, and that network is not closed. */
function isOnDestinationNetwork(
  { direction, subject, peer, network }: ModelPacket,
  context: ModelContext,
): boolean {
  const [client, server] = (direction === 'egress' ? [subject, peer] : [peer, subject]).map((each) =>
    withoutClosed(each, context),
  ) as [ModelPeer, ModelPeer];
  if (server.kind !== 'endpoint' || network === undefined) return shareNetwork(client, server, context);
  const networks = server.networks.filter((each) => each === network);
  return shareNetwork(client, { ...server, networks }, context);
}

function fits(item: IngressItem & EgressItem, packet: ModelPacket, context: MatchContext): boolean {
  return isPeerOf(item, packet, context) && matchesTraffic(item, packet);
}

/**
 * With requirements or on a closed network, `{}` matches peers on any common network, whatever the destination
 * address.
 */
function matchesByIdentity(subject: ModelPeer, { requires, closed }: MatchContext): boolean {
  const isOnClosed = subject.kind === 'endpoint' && subject.networks.some((each) => closed.includes(each));
  return requires.length > 0 || isOnClosed;
}

function isPeerOf(item: IngressItem & EgressItem, packet: ModelPacket, context: MatchContext): boolean {
  const { subject, peer } = packet;
  if (!context.requires.every((each) => selects(each, peer))) return false;
  const selectors = item.fromEndpoints ?? item.toEndpoints;
  if (selectors !== undefined) {
    return selectors.some((selector) => {
      const keys = keysOf(selector);
      if (keys.length === 0)
        return matchesByIdentity(subject, context)
          ? shareNetwork(subject, peer, context)
          : isOnDestinationNetwork(packet, context);
      const reaches =
        shareNetwork(subject, peer, context) || keys.includes('weir:network') || peer.kind === 'init';
      return reaches && selects(selector, peer);
    });
  }
  const entities = item.fromEntities ?? item.toEntities;
  if (entities !== undefined) return entities.some((entity) => isEntity(entity, peer));
  return isAddressOf(item, peer) ?? hasPortsOrTypes(item);
}

/** Returns undefined if the item has neither DNS names nor address ranges. */
function isAddressOf(item: Item, peer: ModelPeer): boolean | undefined {
  const { address, name } = peer.kind === 'address' ? peer : {};
  if (item.toFQDNs !== undefined)
    return (
      name !== undefined && item.toFQDNs.some((each) => isNameOf(each.matchName ?? each.matchPattern!, name))
    );
  const ranges: CidrRange[] | undefined =
    item.fromCIDRSet ?? item.toCIDRSet ?? (item.fromCIDR ?? item.toCIDR)?.map((cidr) => ({ cidr }));
  return ranges?.some(
    ({ cidr, except = [] }) =>
      address !== undefined &&
      contains(cidr, address) &&
      !except.some((excluded) => contains(excluded, address)),
  );
}

function hasPortsOrTypes({ toPorts = [], icmps = [] }: IngressItem & EgressItem): boolean {
  return toPorts.length + icmps.length > 0;
}

/** The model's host knows no site, so its `internet` has no IPv6. */
function isOnInternet(peer: ModelPeer): boolean {
  return peer.kind === 'address' && !isIPv6(peer.address) && isPublicAddress(peer.address);
}

function isEntity(entity: string, peer: ModelPeer): boolean {
  const name = peer.kind === 'reserved' ? peer.name : peer.kind;
  if (entity === 'all') return true;
  if (entity === 'none') return false;
  if (entity === 'world') return isOutside(peer);
  if (entity === 'cluster') return !isOutside(peer);
  if (entity === 'world-ipv4') return peer.kind === 'address' && !isIPv6(peer.address);
  if (entity === 'world-ipv6') return peer.kind === 'address' && isIPv6(peer.address);
  if (entity === 'internet') return isOnInternet(peer);
  return entity === name;
}

const NUMBERS: Record<string, number> = { TCP: 6, UDP: 17, SCTP: 132 };
const NAMES: Record<string, number> = { http: 80, https: 443, domain: 53 };

function matchesTraffic(item: IngressItem & EgressItem, packet: ModelPacket): boolean {
  if (!hasPortsOrTypes(item)) return true;
  return isPortOf(item.toPorts ?? [], packet) || isMessageOf(item.icmps ?? [], packet);
}

/** For ICMP, `port` is the message type. */
function isMessageOf(rules: IcmpRule[], { protocol, port }: ModelPacket): boolean {
  const family = { 1: 'IPv4', 58: 'IPv6' }[protocol];
  return rules.some((rule) => rule.fields.some((each) => each.family === family && each.type === port));
}

function isPortOf(rules: PortRule[], { protocol, port }: ModelPacket): boolean {
  const specs = rules.flatMap((rule) => rule.ports);
  return specs.some((spec) => {
    const first = NAMES[spec.port] ?? Number(spec.port);
    if (spec.protocol !== 'ANY' && NUMBERS[spec.protocol] !== protocol) return false;
    if (first === 0) return true;
    return Object.values(NUMBERS).includes(protocol) && port >= first && port <= (spec.endPort ?? first);
  });
}

function keysOf({ matchLabels = {}, matchExpressions = [] }: LabelSelector): string[] {
  return [...Object.keys(matchLabels), ...matchExpressions.map(({ key }) => key)];
}

function selects(selector: LabelSelector, peer: ModelPeer): boolean {
  const keys = keysOf(selector);
  if (peer.kind === 'init' ? !keys.includes('reserved:init') : peer.kind !== 'endpoint') return false;
  const { matchLabels = {}, matchExpressions = [] } = selector;
  return (
    Object.entries(matchLabels).every(([key, value]) => valuesOf(peer, key).includes(value)) &&
    matchExpressions.every(({ key, operator, values = [] }) => {
      const found = valuesOf(peer, key);
      const hit = found.some((value) => values.includes(value));
      return { In: hit, NotIn: !hit, Exists: found.length > 0, DoesNotExist: found.length === 0 }[operator];
    })
  );
}

function valuesOf(peer: ModelPeer, text: string): string[] {
  if (peer.kind === 'init') return text === 'reserved:init' ? [''] : [];
  if (peer.kind !== 'endpoint') return [];
  if (text === 'weir:network') return peer.networks;
  const [first = '', ...rest] = text.split(':');
  const [source, key] = rest.length > 0 ? [first, rest.join(':')] : ['any', first];
  return peer.labels
    .filter((label) => label[1] === key && (source === 'any' || label[0] === source))
    .map((label) => label[2]);
}
