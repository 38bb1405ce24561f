/**
 * Parses one item of the labels `weir.ingress` and `weir.egress`, whose values are lists of what a container may accept
 * or reach. An item has the form `PEER[:PORT[-PORT]][/PROTOCOL] [REQUEST | any-name]`, or `PEER/icmp`. Examples are `db:5432`, `role=web`,
 * `10.0.0.0/8:53/udp` and `api.example.com:443 GET /v1/.*`. The kind of peer follows from its form (`parsePeer`), and
 * request-text.ts parses the request.
 */
import { asciiName, parseCidr } from '../../base/core/index.ts';
import { CLUSTER_LABEL, NAME_LABEL, NETWORK_LABEL, parseLabel } from '../../base/identity/index.ts';
import { OWN_ENTITIES } from '../own-entities.ts';
import { canonicalName } from '../parse/names.ts';
import { HTTPS, sharesTcpPort } from '../parse/ports.ts';
import { PUBLIC_NAMES } from '../resolve/dns-name.ts';
import type { Entity, IcmpRule, LabelSelector, NameSelector, PortRule, PortSpec, Protocol } from '../rule.ts';
import { invalidItem } from './invalid-item.ts';
import { PING } from './listed-names.ts';
import { parseRequest, splitRequest } from './request-text.ts';

const EVERY_CLUSTER = '*';

/**
 * A parsed item. One of `endpoints`, `cidr`, `set`, `entity` and `name` is its peer. rule-items.ts turns it into an item of
 * a rule.
 */
export interface PeerItem {
  /** The selectors of containers. A container has to match only one of them. */
  endpoints?: LabelSelector[];
  /**
   * `web@shop` can mean the service `web` of the Compose project `shop`, or `web` in a connected cluster named `shop`.
   * `endpoints` has the first meaning, and this field the second.
   */
  orInCluster?: LabelSelector[];
  cidr?: string;
  /** Only for the host firewall: `@NAME`. */
  set?: string;
  entity?: Entity;
  name?: NameSelector;
  toPorts?: PortRule[];
  /** Set in place of `toPorts` for `PEER/icmp`. An item with neither is for all ports and protocols. */
  icmps?: IcmpRule[];
  /** Set by `any-name`: the proxy does not check the SNI or the HTTP host at the addresses of `name`. */
  isUnchecked?: true;
  /** The preset that the item comes from, such as `@npm`. */
  preset?: string;
}

export const ENTITIES: readonly Entity[] = [
  'world',
  ...OWN_ENTITIES,
  'host',
  'remote-node',
  'cluster',
  'all',
  'none',
];
/** After a DNS name and its port, this word turns off the check of the SNI or the HTTP host. */
export const ANY_NAME = 'any-name';
const PROTOCOLS: readonly Protocol[] = ['TCP', 'UDP', 'SCTP'];
/** The protocols that a port has if the item names none. */
const BOTH: readonly Protocol[] = ['TCP', 'UDP'];
const NAME = /^[a-zA-Z0-9][a-zA-Z0-9_-]*$/;
const DNS_NAME = /^([-a-z0-9_*]+\.)+[-a-z0-9_*]+\.?$/i;
/** Matches anything meant as an address, including patterns and ranges that would otherwise be read as DNS names. */
const LIKE_ADDRESS = /^([\d.]+|\d+\.[-\d.*]+)(\/\d*)?$/;
const OF_PROJECT = /^([-\w.]+)@([-\w.]+)$/;
const OF_ALL_CLUSTERS = /^([-\w.]+)@\*$/;
const IN_CLUSTER = new RegExp(`^${CLUSTER_LABEL}=([^+]*)(?:\\+(.*))?$`);
const ON_NETWORK = new RegExp(`^${NETWORK_LABEL}=([^+]+)\\+([^+]*[@=].*)$`);
/** Matches labels of pods that are joined by a plus sign, which their values cannot contain. */
const OF_PODS = /^(k8s:[^+=]+=[^+]*)\+(k8s:[^+=]+=.*)$/;
const LAST_PORT = 65_535;

/** Labels that hold the name of a service. */
export const SERVICE_LABELS = [
  'container:com.docker.compose.service',
  'container:com.docker.swarm.service.name',
] as const;

export const PROJECT_LABEL = 'container:com.docker.compose.project';
export const STACK_LABEL = 'container:com.docker.stack.namespace';

/** Parses an item. `stack` is the Swarm stack of the container. Throws UserError POLICY_LABEL_INVALID. */
export function parseItem(text: string, stack?: string): PeerItem {
  const [peerText, request] = splitRequest(text);
  if (request === '') return parsePeerAndPorts(text, stack);
  if (request === ANY_NAME) return unchecked(parsePeerAndPorts(peerText, stack));
  const rules = parseRequest(request);
  const peer = parsePeerAndPorts(peerText, stack);
  const ports = peer.toPorts?.[0]?.ports.filter(({ protocol }) => protocol === 'TCP') ?? [];
  if (ports.length === 0) throw invalidItem('rules on requests need TCP', 'remove the protocol');
  if (peer.name !== undefined && rules.kafka && sharesTcpPort(ports, [HTTPS]))
    throw invalidItem(
      'port 443 of a DNS name has TLS, in which only HTTP rules apply',
      'write NAME:443 alone',
    );
  return {
    ...peer,
    toPorts: [{ ports, rules: peer.name?.matchPattern === PUBLIC_NAMES ? readingOnly(rules) : rules }],
  };
}

function unchecked(item: PeerItem): PeerItem {
  if (item.name === undefined)
    throw invalidItem(`only a DNS name can have ${ANY_NAME}`, 'write the peer and its port alone');
  return { ...item, isUnchecked: true };
}

/**
 * Forbids a body in GET and HEAD rules. It is used for the peer `*`, where these methods are meant to allow only
 * reading.
 */
function readingOnly(rules: NonNullable<PortRule['rules']>): NonNullable<PortRule['rules']> {
  const [http] = rules.http ?? [];
  return /^(GET|HEAD)(\|(GET|HEAD))?$/.test(http?.method ?? '')
    ? { http: [{ ...http, body: 'none' }] }
    : rules;
}

interface WrittenPeer {
  peer: string;
  port: string | undefined;
  protocol: string | undefined;
}

/**
 * Splits an item into its parts as they are written, without checking them. `request` is empty if the item has none.
 * Throws UserError POLICY_LABEL_INVALID for an IPv6 address without brackets.
 */
export function splitItem(text: string): WrittenPeer & { request: string } {
  const [peerText, request] = splitRequest(text);
  return { ...splitPeer(peerText), request };
}

function splitPeer(text: string): WrittenPeer {
  const [, address = '', protocol] = /^(.*?)(?:\/([a-z]+))?$/i.exec(text) ?? [];
  const [, peer = address, port] = /^(.*?):([^:=\]]*)$/.exec(requireBrackets(address)) ?? [];
  return { peer, port, protocol };
}

function parsePeerAndPorts(text: string, stack?: string): PeerItem {
  const { peer: peerText, port: portText, protocol: protocolText } = splitPeer(text);
  if (peerText === '') throw invalidItem('the peer is missing', 'write PEER:PORT, as in web:8080');
  const isPing = protocolText?.toLowerCase() === 'icmp';
  if (isPing && portText !== undefined) throw invalidItem('ICMP has no ports', `write ${peerText}/icmp`);
  const ports = isPing ? undefined : parsePorts(portText, protocolText);
  const peer = parsePeer(peerText === 'host.docker.internal' ? 'host' : peerText, stack);
  if (peer.entity === 'none' && (isPing || ports !== undefined))
    throw invalidItem('"none" has no ports', 'write none alone, or another peer');
  return { ...peer, ...(ports !== undefined && { toPorts: [{ ports }] }), ...(isPing && { icmps: [PING] }) };
}

/** Returns an item that selects both meanings of `NAME@WORD`: a Compose project and a cluster. */
export function withBothMeanings({ orInCluster, ...item }: PeerItem): PeerItem {
  return orInCluster === undefined
    ? item
    : { ...item, endpoints: [...(item.endpoints ?? []), ...orInCluster] };
}

/** Whether a label reads a text as exactly this DNS name, and not as a pattern, an address or another peer. */
export function isPeerName(text: string): boolean {
  try {
    return parseItem(text).name?.matchName === text;
  } catch {
    return false;
  }
}

/** Throws if an IPv6 address lacks its brackets. A port after it would be ambiguous: both contain colons. */
function requireBrackets(text: string): string {
  if (!/^[\da-f]*:[\da-f]*:[\da-f:./]*$/i.test(text)) return text;
  const [, address, rest] = /^([^/]*)(\/.*)$/.exec(text) ?? [];
  if (address === undefined)
    throw invalidItem('an IPv6 address needs brackets', `write [${text}] or [${text}]:443`);
  throw invalidItem('an IPv6 address needs brackets', `write [${address}]${rest}`);
}

/**
 * Parses a peer. Its kind follows from its form: an entity (`world`), `*`, a label or `NAME@WORD`, an address, the name of
 * a container or service (no dot), or a DNS name (with a dot).
 */
function parsePeer(text: string, stack?: string): PeerItem {
  const entity = ENTITIES.find((name) => name === text);
  if (entity !== undefined) return { entity };
  if (text === '*') return { name: { matchPattern: PUBLIC_NAMES } };
  if (text.includes('=') || OF_PROJECT.test(text) || OF_ALL_CLUSTERS.test(text)) return parseContainers(text);
  const address = text.replace(/^\[(.*)\](\/\d+)?$/, '$1$2');
  if (address !== text || LIKE_ADDRESS.test(text)) return { cidr: parseAddressRange(address) };
  if (NAME.test(text)) return { endpoints: selectorsOfName(text, stack) };
  if (DNS_NAME.test(asciiName(text))) {
    const name = canonicalName(text);
    if (name.endsWith('.weir'))
      throw invalidItem(
        `${JSON.stringify(name)} is a service of weir, to which no rule applies`,
        weirNameHint(name),
      );
    return { name: name.includes('*') ? { matchPattern: name } : { matchName: name } };
  }
  throw invalidItem(
    `${JSON.stringify(text)} is not a peer`,
    'write a service, a container, a DNS name, key=value, an address, or internet, world, host, cluster, all, none',
  );
}

type Containers = Required<Pick<PeerItem, 'endpoints'>> & Pick<PeerItem, 'orInCluster'>;

/**
 * Parses `key=value`, `NAME@WORD` and `NAME@*`, each also after `weir:network=NAME+` or `weir:cluster=NAME+`. WORD can be a
 * Compose project or a cluster, so the result has both meanings.
 */
function parseContainers(text: string): Containers {
  const [, network, peer] = ON_NETWORK.exec(text) ?? [];
  if (network !== undefined && peer !== undefined) return onNetwork(network, parseContainers(peer));
  const [, cluster, inside] = IN_CLUSTER.exec(text) ?? [];
  if (cluster !== undefined)
    return { endpoints: selectorsInside(inside).map((each) => inCluster(cluster, each)) };
  const [, name, word = '*'] = OF_PROJECT.exec(text) ?? OF_ALL_CLUSTERS.exec(text) ?? [];
  if (name === undefined) return { endpoints: [parseSelector(text)] };
  const named = selectorsOfName(name).map((each) => inCluster(word, each));
  return word === '*' ? { endpoints: named } : { endpoints: [parseSelector(text)], orInCluster: named };
}

function onNetwork(network: string, { endpoints, orInCluster }: Containers): Containers {
  const limit = (selector: LabelSelector): LabelSelector => ({
    ...selector,
    matchLabels: { ...selector.matchLabels, [NETWORK_LABEL]: network },
  });
  return { endpoints: endpoints.map(limit), ...(orInCluster && { orInCluster: orInCluster.map(limit) }) };
}

/** Reads what follows `weir:cluster=NAME+`. */
function selectorsInside(text: string | undefined): LabelSelector[] {
  if (text === undefined) return [{}];
  if (/[@=]/.test(text)) return parseContainers(text).endpoints;
  if (/^[-\w.]+$/.test(text)) return selectorsOfName(text);
  throw invalidItem(`${JSON.stringify(text)} is not a container`, 'write a name or key=value after the +');
}

/** Reads `key=value`, `SERVICE@PROJECT`, and labels of pods joined by `+`. */
function parseSelector(text: string): LabelSelector {
  const [, first, others] = OF_PODS.exec(text) ?? [];
  if (first !== undefined && others !== undefined) return bothOf(parseSelector(first), parseSelector(others));
  const [, service, project] = OF_PROJECT.exec(text) ?? [];
  if (service !== undefined && project !== undefined)
    return { matchLabels: { [SERVICE_LABELS[0]]: service, [PROJECT_LABEL]: project } };
  if (/^[^=]*!=/.test(text)) throw invalidItem('"!=" is not supported', 'list the peers that are allowed');
  const { source, key, value } = parseLabel(text, 'any');
  return { matchLabels: { [source === 'any' ? key : `${source}:${key}`]: value } };
}

function bothOf(
  { matchLabels: first = {} }: LabelSelector,
  { matchLabels: second = {} }: LabelSelector,
): LabelSelector {
  const twice = Object.keys(first).find((key) => Object.hasOwn(second, key));
  if (twice !== undefined) throw invalidItem(`${twice} is there twice`, 'write an entry for each value');
  return { matchLabels: { ...first, ...second } };
}

/**
 * Returns the selectors for a name, which is that of a Compose or Swarm service, or of a container. Swarm names a stack's
 * service `STACK_NAME`, so with `stack` that name matches too.
 */
function selectorsOfName(name: string, stack?: string): LabelSelector[] {
  const named = [...SERVICE_LABELS, NAME_LABEL].map((key) => ({ matchLabels: { [key]: name } }));
  return stack === undefined
    ? named
    : [...named, { matchLabels: { [SERVICE_LABELS[1]]: `${stack}_${name}` } }];
}

function parseAddressRange(text: string): string {
  try {
    return parseCidr(text).text;
  } catch {
    throw invalidItem(
      `${JSON.stringify(text)} is not an address`,
      'write an address or ADDRESS/LENGTH, such as 10.0.0.0/8 or [fd00::]/8',
    );
  }
}

function parsePorts(port: string | undefined, protocol: string | undefined): PortSpec[] | undefined {
  if (port === undefined && protocol === undefined) return undefined;
  const range = port === undefined ? { port: '0' } : parseRange(port);
  const protocols = protocol === undefined ? BOTH : [parseProtocol(protocol)];
  return protocols.map((each) => ({ ...range, protocol: each }));
}

function parseRange(text: string): Pick<PortSpec, 'port' | 'endPort'> {
  const [, first = '', last] = /^(\d+)(?:-(\d+))?$/.exec(text) ?? [];
  const [from, to] = [Number(first), Number(last ?? first)];
  if (from < 1 || to > LAST_PORT || from > to)
    throw invalidItem(
      `${JSON.stringify(text)} is not a port`,
      `write a number from 1 to ${LAST_PORT}, or a range such as 8000-8100`,
    );
  return from === to ? { port: String(from) } : { port: String(from), endPort: to };
}

function parseProtocol(text: string): Protocol {
  const protocol = PROTOCOLS.find((each) => each === text.toUpperCase());
  if (protocol !== undefined) return protocol;
  throw invalidItem(
    `${JSON.stringify(text)} is not a protocol`,
    `use ${PROTOCOLS.join(', ').toLowerCase()}, icmp`,
  );
}

/** Limits a selector to a cluster, or extends it to all with `*`. */
export function inCluster(
  cluster: string,
  { matchLabels = {}, matchExpressions }: LabelSelector,
): LabelSelector {
  if (Object.hasOwn(matchLabels, CLUSTER_LABEL) || matchExpressions !== undefined)
    throw invalidItem('the cluster is there twice', 'write an entry for each cluster');
  if (cluster === EVERY_CLUSTER)
    return { matchLabels, matchExpressions: [{ key: CLUSTER_LABEL, operator: 'Exists' }] };
  if (/^[-\w.]+$/.test(cluster)) return { matchLabels: { ...matchLabels, [CLUSTER_LABEL]: cluster } };
  throw invalidItem(
    `${JSON.stringify(cluster)} is not the name of a cluster`,
    'write a name that `weir mesh status` shows, or * for all',
  );
}

/** Returns the hint for a DNS name that ends with `.weir`. */
export function weirNameHint(name: string): string {
  const [, container, cluster] = /^([-\w]+)\.([-\w]+)\.weir$/.exec(name) ?? [];
  const hint =
    'write its containers: a container, a Compose service, or key=value, or the address of a fixed backend';
  return cluster === undefined ? hint : `${hint}; if ${cluster} is a cluster, write ${container}@${cluster}`;
}
