/**
 * Parses the "items" of a rule in a policy file: the elements of its lists `ingress`, `egress`, `ingressDeny` and
 * `egressDeny`. An item names one kind of peer, and ports or ICMP types, as in `{fromEntities: [world], toPorts: […]}`.
 * The format is Cilium's. What weir cannot enforce is refused with a hint.
 */
import { entityRefusal } from '../own-entities.ts';
import { NETWORK_LABEL } from '../../base/identity/index.ts';
import { nearestName, suggest } from '../nearest-name.ts';
import { DNS_NAMES, DNS_NAMESPACES, isClusterDns } from '../resolve/cluster-dns.ts';
import { selectorName } from '../resolve/dns-name.ts';
import type {
  EgressItem,
  IcmpFamily,
  IcmpRule,
  IcmpType,
  IngressItem,
  LabelSelector,
  PortRule,
  ServiceSelector,
} from '../rule.ts';
import { type Field, quote } from './field.ts';
import { parseNameSelector } from './names.ts';
import { parseCidrRange, parseCidrText, parseEntity, parseSetName } from './peers.ts';
import { parsePortRules, type PortRuleContext } from './port-rule.ts';
import { members, type Shape } from './shape.ts';

const TYPE_NUMBER = /^(0|[1-9]\d{0,2})$/;
export const ICMP_FAMILIES: readonly IcmpFamily[] = ['IPv4', 'IPv6'];

// `unsupported` has Cilium's fields that weir refuses, each with the start of the error "… not supported yet".
const INGRESS = {
  known: [
    ...(['fromEndpoints', 'fromRequires', 'fromCIDR', 'fromCIDRSet', 'fromEntities'] as const),
    ...(['fromSets', 'toPorts', 'icmps', 'authentication'] as const),
  ],
  unsupported: { fromgroups: 'groups are', fromnodes: 'node selectors are' },
} as const;
const EGRESS = {
  known: [
    ...(['toEndpoints', 'toRequires', 'toCIDR', 'toCIDRSet', 'toEntities', 'toFQDNs'] as const),
    ...(['toServices', 'toPorts', 'icmps', 'authentication'] as const),
  ],
  unsupported: {
    togroups: 'groups are',
    tonodes: 'node selectors are',
  },
} as const;
const PORT_FIELDS = ['toPorts', 'icmps'];
const MODES = ['required', 'disabled', 'test-always-fail'] as const;
const REQUIRES = ['fromRequires', 'toRequires'];

/** Parses a label selector in the format of the policy file. */
export type SelectorParser = (field: Field) => LabelSelector;

/**
 * How to parse the parts of an item that depend on the format. The formats are plain rules, Kubernetes objects in files,
 * and objects from the API server.
 */
export interface ItemDialect {
  peer: SelectorParser;
  /** Parses a port. By default, port names are IANA service names. */
  port?: (field: Field) => string;
  /** Parses an item of `toServices`. By default, only the service of the cluster's DNS server is accepted. */
  service?: (field: Field) => ServiceSelector;
  /** Parses a CIDR. By default, host bits are an error. */
  cidr?: (field: Field) => string;
  /** Whether `fromSets` is accepted. Default: no. */
  hasSets?: boolean;
}

export function parseIngress(
  field: Field,
  { peer, port, cidr = parseCidrText, hasSets }: ItemDialect,
): IngressItem {
  const parts = itemMembers(field, INGRESS);
  if (hasSets !== true)
    parts.fromSets?.fail(
      'is possible only in ingress of a rule with a nodeSelector',
      'write fromCIDR; to deny a list, use weir block import',
    );
  const item: IngressItem = {
    ...(parts.fromEndpoints && { fromEndpoints: parts.fromEndpoints.list().map(peer) }),
    ...(parts.fromRequires && { fromRequires: parts.fromRequires.list().map(peer) }),
    ...(parts.fromCIDR && { fromCIDR: parts.fromCIDR.list().map(cidr) }),
    ...(parts.fromCIDRSet && {
      fromCIDRSet: parts.fromCIDRSet.list().map((each) => parseCidrRange(each, cidr)),
    }),
    ...(parts.fromSets && { fromSets: parts.fromSets.list().map(parseSetName) }),
    ...(parts.fromEntities && { fromEntities: parts.fromEntities.list().map(parseEntity) }),
    ...portsAndTypes(parts, { direction: 'ingress', port }),
  };
  return withCheckedEntities(withMode(item, parts.authentication), 'ingress', field);
}

export function parseEgress(
  field: Field,
  { peer, port, service, cidr = parseCidrText }: ItemDialect,
): EgressItem {
  const parts = itemMembers(field, EGRESS);
  const selected = parseSelected(parts, peer, service);
  const toFQDNs = parts.toFQDNs?.list().map(parseNameSelector);
  const item: EgressItem = {
    ...selected,
    ...(parts.toRequires && { toRequires: parts.toRequires.list().map(peer) }),
    ...(parts.toCIDR && { toCIDR: parts.toCIDR.list().map(cidr) }),
    ...(parts.toCIDRSet && { toCIDRSet: parts.toCIDRSet.list().map((each) => parseCidrRange(each, cidr)) }),
    ...(parts.toEntities && { toEntities: parts.toEntities.list().map(parseEntity) }),
    ...(toFQDNs && { toFQDNs }),
    ...portsAndTypes(parts, {
      direction: 'egress',
      port,
      isToDns: selected.toEndpoints?.every(isClusterDns),
      names: toFQDNs?.map(selectorName),
    }),
  };
  return withCheckedEntities(withMode(item, parts.authentication), 'egress', field);
}

function withCheckedEntities<Item extends IngressItem & EgressItem>(
  item: Item,
  direction: 'ingress' | 'egress',
  field: Field,
): Item {
  for (const entity of item.fromEntities ?? item.toEntities ?? []) {
    const refusal = entityRefusal(entity, direction, item);
    if (refusal !== undefined) field.fail(...refusal);
  }
  return item;
}

/**
 * Parses `toEndpoints` or `toServices`. An item with services also gets an empty `toEndpoints`, because an item without
 * that field would match every peer.
 */
function parseSelected(
  { toEndpoints, toServices }: { toEndpoints?: Field; toServices?: Field },
  peer: SelectorParser,
  service: ItemDialect['service'],
): Pick<EgressItem, 'toEndpoints' | 'toServices'> {
  if (toEndpoints !== undefined) return { toEndpoints: toEndpoints.list().map(peer) };
  if (toServices === undefined) return {};
  if (service === undefined) return { toEndpoints: parseServices(toServices) };
  return { toEndpoints: [], toServices: toServices.list().map(service) };
}

/** Accepts only the service of the cluster's DNS server, and returns the selector of its pods. */
function parseServices(field: Field): LabelSelector[] {
  const services = field.list();
  if (services.length === 0 || !services.every(isDnsService))
    field.fail('services are not supported yet', 'select their containers with toEndpoints');
  return [{ matchLabels: { [NETWORK_LABEL]: 'kube-system', 'k8s-app': 'kube-dns' } }];
}

function isDnsService(field: Field): boolean {
  if (!field.isObject() || field.names().join() !== 'k8sservice') return false;
  const { k8sService = field } = members(field, { known: ['k8sService'] });
  const { serviceName, namespace } = members(k8sService, { known: ['serviceName', 'namespace'] });
  return DNS_NAMES.includes(serviceName?.text() ?? '') && DNS_NAMESPACES.includes(namespace?.text() ?? '');
}

function portsAndTypes(
  parts: { toPorts?: Field; icmps?: Field },
  context: PortRuleContext,
): {
  toPorts?: PortRule[];
  icmps?: IcmpRule[];
} {
  return {
    ...(parts.toPorts && {
      toPorts: parsePortRules(parts.toPorts, context),
    }),
    ...(parts.icmps && { icmps: parts.icmps.list().map(parseIcmpRule) }),
  };
}

/** Returns the fields of an item. Rejects more than one peer field, and toPorts together with icmps. */
function itemMembers<Name extends string>(field: Field, shape: Shape<Name>): Partial<Record<Name, Field>> {
  const parts: Partial<Record<string, Field>> & Partial<Record<Name, Field>> = members(field, shape);
  const names = (Object.keys(parts) as Name[]).filter((name) => name !== 'authentication');
  const [ports, second] = names.filter((name) => PORT_FIELDS.includes(name));
  if (second !== undefined)
    parts[second]?.fail(`cannot be combined with ${ports}`, 'write two entries, which are ORed');
  const peers = names.filter((name) => !PORT_FIELDS.includes(name) && !REQUIRES.includes(name));
  if (peers.length > 1) {
    field.fail(`combining ${peers[0]} and ${peers[1]} is not supported`, 'write two entries, which are ORed');
  }
  const requires = names.find((name) => REQUIRES.includes(name));
  if (requires === undefined || ports === undefined || peers.length > 0) return parts;
  // An item with ports and no peer field would match every peer.
  return field.fail(
    `has ${requires} and ${ports} but no peer`,
    `${requires} only restricts other peers; add a peer, or write two entries`,
  );
}

/**
 * Adds the authentication mode to an item. An item that matches no peer cannot have one, because it would have no
 * effect.
 */
function withMode<Item extends IngressItem | EgressItem>(item: Item, field: Field | undefined): Item {
  if (field === undefined) return item;
  const hint = `write {mode: required}; the modes are ${MODES.join(', ')}`;
  const { mode: given } = field.isObject() ? members(field, { known: ['mode'] }) : {};
  if (given === undefined) return field.fail('has no mode', hint);
  const mode = MODES.find((each) => each === given.text());
  if (mode === undefined) return given.fail(`${quote(given.text())} is not a mode of authentication`, hint);
  if (Object.keys(item).some((name) => !REQUIRES.includes(name)))
    return { ...item, authentication: { mode } };
  if (mode === 'disabled') return item;
  return field.fail(
    'is in an entry without peers and ports',
    'add a peer; the entity "all" matches every peer',
  );
}

export function parseIcmpRule(field: Field): IcmpRule {
  const { fields } = members(field, { known: ['fields'] });
  const types = fields?.list().map(parseIcmpType) ?? [];
  if (types.length === 0)
    (fields ?? field).fail('has no ICMP types', 'list types as {family, type}, or remove icmps');
  return { fields: types };
}

function parseIcmpType(field: Field): IcmpType {
  const parts = members(field, { known: ['family', 'type'] });
  if (parts.type === undefined) return field.fail('has no type', 'write {family, type}');
  const family = parts.family === undefined ? 'IPv4' : parseFamily(parts.family);
  return { family, type: parseType(parts.type, family) };
}

function parseFamily(field: Field): IcmpFamily {
  const text = field.text();
  const family = ICMP_FAMILIES.find((name) => name.toLowerCase() === text.toLowerCase());
  return family ?? field.fail(`${quote(text)} is not an address family`, suggest(text, ICMP_FAMILIES));
}

/** Returns the number of an ICMP type, which can be written as a number or a name. */
function parseType(field: Field, family: IcmpFamily): number {
  const text = field.numberOrText();
  if (TYPE_NUMBER.test(text) && Number(text) <= 255) return Number(text);
  const named = icmpTypeNumber(family, text);
  if (named !== undefined) return named;
  const near = nearestName(text, icmpTypeNames(family));
  const hint =
    near === undefined ? 'a number from 0 to 255, or a name such as EchoRequest' : JSON.stringify(near);
  return field.fail(`${quote(text)} is not an ICMP type of ${family}`, `write ${hint}`);
}

/** ICMP type names, as in Cilium. The same name can have different numbers in the two families. */
const TYPES: Readonly<Record<IcmpFamily, Readonly<Record<string, number>>>> = {
  IPv4: {
    EchoReply: 0,
    DestinationUnreachable: 3,
    Redirect: 5,
    Echo: 8,
    EchoRequest: 8,
    RouterAdvertisement: 9,
    RouterSelection: 10,
    TimeExceeded: 11,
    ParameterProblem: 12,
    Timestamp: 13,
    TimestampReply: 14,
    Photuris: 40,
    ExtendedEchoRequest: 42,
    ExtendedEchoReply: 43,
  },
  IPv6: {
    DestinationUnreachable: 1,
    PacketTooBig: 2,
    TimeExceeded: 3,
    ParameterProblem: 4,
    EchoRequest: 128,
    EchoReply: 129,
    MulticastListenerQuery: 130,
    MulticastListenerReport: 131,
    MulticastListenerDone: 132,
    RouterSolicitation: 133,
    RouterAdvertisement: 134,
    NeighborSolicitation: 135,
    NeighborAdvertisement: 136,
    RedirectMessage: 137,
    RouterRenumbering: 138,
    ICMPNodeInformationQuery: 139,
    ICMPNodeInformationResponse: 140,
    InverseNeighborDiscoverySolicitation: 141,
    InverseNeighborDiscoveryAdvertisement: 142,
    HomeAgentAddressDiscoveryRequest: 144,
    HomeAgentAddressDiscoveryReply: 145,
    MobilePrefixSolicitation: 146,
    MobilePrefixAdvertisement: 147,
    DuplicateAddressRequestCodeSuffix: 157,
    DuplicateAddressConfirmationCodeSuffix: 158,
    ExtendedEchoRequest: 160,
    ExtendedEchoReply: 161,
  },
};

const NUMBERS: Record<IcmpFamily, ReadonlyMap<string, number>> = {
  IPv4: byLowerCase(TYPES.IPv4),
  IPv6: byLowerCase(TYPES.IPv6),
};

function byLowerCase(types: Readonly<Record<string, number>>): Map<string, number> {
  return new Map(Object.entries(types).map(([name, number]) => [name.toLowerCase(), number]));
}

export function icmpTypeNames(family: IcmpFamily): string[] {
  return Object.keys(TYPES[family]);
}

/** Returns the number of an ICMP type name (case-insensitive), or undefined if it is unknown. */
export function icmpTypeNumber(family: IcmpFamily, name: string): number | undefined {
  return NUMBERS[family].get(name.toLowerCase());
}
