/**
 * Translates Kubernetes' own kind NetworkPolicy to a rule. It serves imported files and objects from the API server, which
 * differ in their "dialect": how selectors, ports and CIDRs are read.
 */
import { type Field, quote } from './field.ts';
import type { ItemDialect, SelectorParser } from './item.ts';
import {
  intersectSelectors,
  onAnyNetwork,
  onNetwork,
  readNamespaceSelector,
  readPodSelector,
  readSubjects,
} from './kubernetes-selector.ts';
import { suggest } from '../nearest-name.ts';
import { parseCidrRange } from './peers.ts';
import { parseEndPort, parsePortText, parseProtocol } from './ports.ts';
import type { CidrRange, EgressItem, IngressItem, LabelSelector, PortRule, PortSpec, Rule } from '../rule.ts';
import { members } from './shape.ts';

const TYPES = ['Ingress', 'Egress'] as const;
type PolicyType = (typeof TYPES)[number];

/** How to parse the parts of a NetworkPolicy that differ between files and the API server. */
export interface NetworkPolicyDialect extends Pick<ItemDialect, 'port' | 'cidr'> {
  /** Parses the `podSelector` of the spec: the endpoints to which the policy applies. */
  subject: SelectorParser;
  /** Parses a peer. At least one of the two selectors is given. */
  peer: (pods: Field | undefined, namespaces: Field | undefined) => LabelSelector;
  /** Ignores the rules of a direction that policyTypes omits, instead of refusing them. */
  ignoresOmitted?: true;
}

/**
 * Returns the dialect for imported files, in which a namespace stands for a Docker network. If `network` is undefined,
 * the policy applies to each network separately.
 */
export function dialectOfFile(network: string | undefined): NetworkPolicyDialect {
  return {
    subject: (field) =>
      field.isEmpty() ? inNamespaces({}, undefined, network) : readSubjects(field, network),
    peer: (pods, namespaces) =>
      inNamespaces(pods === undefined ? {} : readPodSelector(pods), namespaces, network),
  };
}

/**
 * Translates the spec of a Kubernetes NetworkPolicy to a rule. In contrast to weir's rules, an empty item there
 * allows all peers and ports.
 */
export function parseNetworkPolicy(spec: Field, dialect: NetworkPolicyDialect): Rule {
  const parts = members(spec, { known: ['podSelector', 'policyTypes', 'ingress', 'egress'] });
  if (parts.podSelector === undefined) {
    return spec.fail('has no podSelector', 'add one; {} selects every container of the network');
  }
  const endpointSelector = dialect.subject(parts.podSelector);
  const types = parseTypes(parts.policyTypes) ?? defaultTypes(parts.egress);
  const used = (type: PolicyType, field: Field | undefined): Field | undefined =>
    dialect.ignoresOmitted && !types.includes(type) ? undefined : field;
  const ingress = readSection('Ingress', used('Ingress', parts.ingress), types, (item) =>
    parseIngress(item, dialect),
  );
  const egress = readSection('Egress', used('Egress', parts.egress), types, (item) =>
    parseEgress(item, dialect),
  );
  return {
    endpointSelector,
    ...(ingress && { ingress }),
    ...(egress && { egress }),
  };
}

function parseTypes(field: Field | undefined): PolicyType[] | undefined {
  const types = (field?.listOrEmpty() ?? []).map((each) => {
    const text = each.text();
    return (
      TYPES.find((type) => type === text) ??
      each.fail(`${quote(text)} is not a policy type`, suggest(text, TYPES))
    );
  });
  return types.length === 0 ? undefined : types;
}

/** Returns the types of a spec without policyTypes. An empty egress list then does not deny egress. */
function defaultTypes(egress: Field | undefined): PolicyType[] {
  return (egress?.listOrEmpty() ?? []).length > 0 ? ['Ingress', 'Egress'] : ['Ingress'];
}

/**
 * Parses the items of one direction. A direction in `types` without items gets `[{}]`, which turns on default deny and
 * allows no peer. A direction that is not in `types` yields undefined.
 */
function readSection<Item>(
  type: PolicyType,
  field: Field | undefined,
  types: PolicyType[],
  parseItem: (field: Field) => Item[],
): (Item | Record<string, never>)[] | undefined {
  const items = field?.listOrEmpty() ?? [];
  if (types.includes(type)) return items.length === 0 ? [{}] : items.flatMap(parseItem);
  if (items.length === 0) return undefined;
  return field?.fail(
    `has rules, but policyTypes does not name ${type}`,
    `add ${type} to policyTypes, or remove the rules`,
  );
}

function parseIngress(field: Field, dialect: NetworkPolicyDialect): IngressItem[] {
  const { from, ports } = members(field, { known: ['from', 'ports'] });
  const { selectors, ranges } = parsePeers(from, dialect);
  const toPorts = parsePorts(ports, dialect);
  if (selectors.length + ranges.length === 0) return [{ fromEntities: ['all'], ...toPorts }];
  return [
    ...(selectors.length > 0 ? [{ fromEndpoints: selectors, ...toPorts }] : []),
    ...(ranges.length > 0 ? [{ fromCIDRSet: ranges, ...toPorts }] : []),
  ];
}

function parseEgress(field: Field, dialect: NetworkPolicyDialect): EgressItem[] {
  const { to, ports } = members(field, { known: ['to', 'ports'] });
  const { selectors, ranges } = parsePeers(to, dialect);
  const toPorts = parsePorts(ports, dialect);
  if (selectors.length + ranges.length === 0) return [{ toEntities: ['all'], ...toPorts }];
  return [
    ...(selectors.length > 0 ? [{ toEndpoints: selectors, ...toPorts }] : []),
    ...(ranges.length > 0 ? [{ toCIDRSet: ranges, ...toPorts }] : []),
  ];
}

interface Peers {
  selectors: LabelSelector[];
  ranges: CidrRange[];
}

function parsePeers(field: Field | undefined, dialect: NetworkPolicyDialect): Peers {
  const peers: Peers = { selectors: [], ranges: [] };
  for (const each of field?.list() ?? []) {
    const parts = members(each, { known: ['podSelector', 'namespaceSelector', 'ipBlock'] });
    const { podSelector, namespaceSelector, ipBlock } = parts;
    const selects = podSelector !== undefined || namespaceSelector !== undefined;
    if (ipBlock !== undefined) {
      if (selects) ipBlock.fail('cannot be combined with selectors', 'write two peers, which are ORed');
      peers.ranges.push(parseCidrRange(ipBlock, dialect.cidr));
    } else if (selects) {
      peers.selectors.push(dialect.peer(podSelector, namespaceSelector));
    } else {
      each.fail(
        'is empty',
        'add podSelector, namespaceSelector or ipBlock, or remove the list to allow all peers',
      );
    }
  }
  return peers;
}

/** Limits a pod selector to the selected namespaces, or to the namespace of the policy. */
function inNamespaces(
  pods: LabelSelector,
  namespaces: Field | undefined,
  network: string | undefined,
): LabelSelector {
  if (namespaces === undefined) return network === undefined ? pods : onNetwork(pods, network);
  // Intersecting with `{}` removes empty fields, so that a selector for all namespaces has no keys.
  const networks = intersectSelectors(readNamespaceSelector(namespaces), {});
  return Object.keys(networks).length === 0 ? onAnyNetwork(pods) : intersectSelectors(pods, networks);
}

function parsePorts(field: Field | undefined, { port }: NetworkPolicyDialect): { toPorts?: PortRule[] } {
  const ports = (field?.list() ?? []).map((each) => parsePort(each, port));
  return ports.length === 0 ? {} : { toPorts: [{ ports }] };
}

function parsePort(field: Field, readPort = parsePortText): PortSpec {
  const parts = members(field, { known: ['port', 'endPort', 'protocol'] });
  const protocol = parts.protocol === undefined ? 'TCP' : parseProtocol(parts.protocol);
  if (protocol === 'ANY') parts.protocol?.fail('is not allowed in a NetworkPolicy', 'write TCP, UDP or SCTP');
  if (parts.port === undefined) {
    parts.endPort?.fail('has no port for the start of the range', 'add port');
    return { port: '0', protocol };
  }
  const port = readPort(parts.port);
  if (port === '0') parts.port.fail('0 is not a valid port', 'remove port to match all ports');
  const endPort = parts.endPort === undefined ? 0 : parseEndPort(parts.endPort, port);
  return { port, ...(endPort !== 0 && { endPort }), protocol };
}
