import { type Field, quote } from './field.ts';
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

/**
 * Translates the spec of a Kubernetes NetworkPolicy to a rule. In contrast to weir's rules, an empty item there
 * allows all peers and ports. `network` is the namespace; without one, the policy applies to each network separately.
 */
export function parseNetworkPolicy(spec: Field, network: string | undefined): Rule {
  const parts = members(spec, { known: ['podSelector', 'policyTypes', 'ingress', 'egress'] });
  if (parts.podSelector === undefined) {
    return spec.fail('has no podSelector', 'add one; {} selects every container of the network');
  }
  const endpointSelector = parts.podSelector.isEmpty()
    ? inNamespaces({}, undefined, network)
    : readSubjects(parts.podSelector, network);
  const types = parseTypes(parts.policyTypes) ?? defaultTypes(parts.egress);
  const ingress = sectionOf('Ingress', parts.ingress, types, (item) => parseIngress(item, network));
  const egress = sectionOf('Egress', parts.egress, types, (item) => parseEgress(item, network));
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

/** Without policyTypes, an empty egress list does not deny egress. */
function defaultTypes(egress: Field | undefined): PolicyType[] {
  return (egress?.listOrEmpty() ?? []).length > 0 ? ['Ingress', 'Egress'] : ['Ingress'];
}

function sectionOf<Item>(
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

function parseIngress(field: Field, network: string | undefined): IngressItem[] {
  const { from, ports } = members(field, { known: ['from', 'ports'] });
  const { selectors, ranges } = parsePeers(from, network);
  const toPorts = parsePorts(ports);
  if (selectors.length + ranges.length === 0) return [{ fromEntities: ['all'], ...toPorts }];
  return [
    ...(selectors.length > 0 ? [{ fromEndpoints: selectors, ...toPorts }] : []),
    ...(ranges.length > 0 ? [{ fromCIDRSet: ranges, ...toPorts }] : []),
  ];
}

function parseEgress(field: Field, network: string | undefined): EgressItem[] {
  const { to, ports } = members(field, { known: ['to', 'ports'] });
  const { selectors, ranges } = parsePeers(to, network);
  const toPorts = parsePorts(ports);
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

function parsePeers(field: Field | undefined, network: string | undefined): Peers {
  const peers: Peers = { selectors: [], ranges: [] };
  for (const each of field?.list() ?? []) {
    const parts = members(each, { known: ['podSelector', 'namespaceSelector', 'ipBlock'] });
    const { podSelector, namespaceSelector, ipBlock } = parts;
    const selects = podSelector !== undefined || namespaceSelector !== undefined;
    if (ipBlock !== undefined) {
      if (selects) ipBlock.fail('cannot be combined with selectors', 'write two peers, which are ORed');
      peers.ranges.push(parseCidrRange(ipBlock));
    } else if (selects) {
      const pods = podSelector === undefined ? {} : readPodSelector(podSelector);
      peers.selectors.push(inNamespaces(pods, namespaceSelector, network));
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
  const networks = intersectSelectors(readNamespaceSelector(namespaces), {});
  return Object.keys(networks).length === 0 ? onAnyNetwork(pods) : intersectSelectors(pods, networks);
}

function parsePorts(field: Field | undefined): { toPorts?: PortRule[] } {
  const ports = (field?.list() ?? []).map(parsePort);
  return ports.length === 0 ? {} : { toPorts: [{ ports }] };
}

function parsePort(field: Field): PortSpec {
  const parts = members(field, { known: ['port', 'endPort', 'protocol'] });
  const protocol = parts.protocol === undefined ? 'TCP' : parseProtocol(parts.protocol);
  if (protocol === 'ANY') parts.protocol?.fail('is not allowed in a NetworkPolicy', 'write TCP, UDP or SCTP');
  if (parts.port === undefined) {
    parts.endPort?.fail('has no port for the start of the range', 'add port');
    return { port: '0', protocol };
  }
  const port = parsePortText(parts.port);
  if (port === '0') parts.port.fail('0 is not a valid port', 'remove port to match all ports');
  const endPort = parts.endPort === undefined ? 0 : parseEndPort(parts.endPort, port);
  return { port, ...(endPort !== 0 && { endPort }), protocol };
}
