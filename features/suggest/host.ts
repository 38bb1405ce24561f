/**
 * Builds the result of `weir policy suggest --firewall`: a rule for the host's own firewall that allows the clients
 * which the host's ports have answered, so that the user can enforce the firewall without locking them out. The
 * firewall records outside clients in its audit mode. Containers that have connected to the host are added too.
 *
 * The rule is a list of "items", each a peer and a port, such as `192.168.1.5:22/tcp`. If a port has too many clients
 * to list, they are replaced by their subnets, their private range or `world` (the internet). Notes tell the user where
 * the rule allows more or less than what was seen.
 */
import { type api, ICMP, ICMP6 } from '../../base/core/index.ts';
import { hasPorts, type HostClient, protocolName, type SeenConnection } from '../../observe/index.ts';
import { type Rule, ruleOfTexts } from '../../policy/index.ts';
import { goneAmong, goneNotes, joinTexts } from './notes.ts';
import { exactPeer } from './peers.ts';
import { ipFamily, prefixAround } from '../../base/core/index.ts';
import { CLIENTS_PER_RANGE, privateRangeAround } from '../../observe/index.ts';

const ICMP_FAMILIES: Record<number, 'IPv4' | 'IPv6'> = { [ICMP]: 'IPv4', [ICMP6]: 'IPv6' };
/** The most peers that are listed for the clients of one private range, or of the internet. */
const MAX_PEERS = 16;
/** The prefix length, by address family, of the subnets that replace too many single addresses. */
const SUBNET = { 4: 24, 6: 64 } as const;
export const WORLD = 'world';
/** The ranges to which a DHCP server's ports are opened, for DHCPv4 and DHCPv6. */
const DHCP_CLIENTS: Record<string, string[]> = {
  '67/udp': ['10.0.0.0/8', '172.16.0.0/12', '192.168.0.0/16'],
  '547/udp': ['fe80::/10'],
};

type Port = Pick<HostClient, 'protocol' | 'port'>;
type Item = NonNullable<Rule['ingress']>[number];

export interface HostObservations {
  /** Name of the host. */
  name: string;
  clients: readonly HostClient[];
  /** All connections of its containers. */
  seen: readonly SeenConnection[];
  /** The running containers of the host. */
  running: Parameters<typeof goneAmong>[0];
  isClusterHost: (address: string) => boolean;
  /** Whether weir keeps a port open without a rule, unless a deny rule closes it. */
  isKeptOpen: (port: Port, client?: string) => boolean;
  /** Returns the rule of this host with these items. */
  ruleOf: (ingress: Item[]) => Rule;
}

interface Allowed extends Port {
  peers: HostPeer[];
}

function portText({ protocol, port }: Port): string {
  return protocol in ICMP_FAMILIES ? 'ping' : `${port}/${protocolName(protocol).toLowerCase()}`;
}

const bracketed = (text: string): string => (text.includes(':') ? text.replace(/^[^/]+/, '[$&]') : text);

function byPort(clients: readonly HostClient[], { isClusterHost }: HostObservations): Allowed[] {
  const ports = new Map<string, Port & { addresses: string[] }>();
  for (const { protocol, port, address } of clients) {
    const key = `${protocol} ${port}`;
    (ports.get(key) ?? ports.set(key, { protocol, port, addresses: [] }).get(key)!).addresses.push(address);
  }
  return [...ports.values()]
    .toSorted((a, b) => a.port - b.port || a.protocol - b.protocol)
    .map(({ addresses, ...port }) => ({
      ...port,
      peers: [...toHostPeers(addresses.toSorted(), isClusterHost), ...futureDhcpPeers(port)],
    }));
}

/** Returns the ranges for the future clients of a DHCP server: clients renew from their new address, and new ones arrive. */
function futureDhcpPeers(port: Port): HostPeer[] {
  return (DHCP_CLIENTS[portText(port)] ?? []).map((text) => ({ text, clients: 1 }));
}

/** Returns the rule items for one ICMP type. A list of peers and ports cannot express them. */
function pingItems({ protocol, port: type, peers }: Allowed): Item[] {
  const icmps = [{ fields: [{ family: ICMP_FAMILIES[protocol]!, type }] }];
  const texts = peers.map(({ text }) => bracketed(text)).join();
  return (ruleOfTexts({}, { ingress: texts }).ingress ?? []).map((item) => ({ ...item, icmps }));
}

function wideningNotes(allowed: readonly Allowed[]): string[] {
  return allowed.flatMap((port) =>
    port.peers
      .filter(({ clients }) => clients > 1)
      .map(({ text, clients }) => {
        const whom = text === WORLD ? 'the world' : `all of ${text}`;
        return `${portText(port)} is opened to ${whom}, because it had ${clients} or more clients there`;
      }),
  );
}

/** Returns notes on the traffic that a list of peers and ports cannot express. */
function omissionNotes(pings: readonly Allowed[], others: readonly HostClient[]): string[] {
  const protocols = others.map(({ protocol, address }) => `${protocolName(protocol)} from ${address}`);
  return [
    ...(pings.length > 0 ? ['the host has answered ping, which only the rule of --policy allows'] : []),
    ...(others.length > 0
      ? [
          `left out: protocol ${joinTexts(protocols)}; an entry without a port allows all protocols of its peer`,
        ]
      : []),
  ];
}

/**
 * Returns the suggestion for a host. Its `ingress` has the items for `weir firewall set`; its `rule` also allows ping.
 */
export function hostSuggestionFor(observations: HostObservations): api.PolicySuggestion {
  const { name, seen, running, isKeptOpen, ruleOf } = observations;
  const clients = observations.clients.filter((client) => !isKeptOpen(client, client.address));
  const isPing = ({ protocol, port }: Port): boolean => protocol in ICMP_FAMILIES && port !== 0;
  const ports = byPort(
    clients.filter(({ protocol }) => hasPorts(protocol)),
    observations,
  );
  const pings = byPort(clients.filter(isPing), observations);
  const others = clients.filter((client) => !hasPorts(client.protocol) && !isPing(client));
  const isGone = goneAmong(running);
  const containerConnections = seen.filter(
    (each) =>
      each.direction === 'egress' && each.peer === 'host' && (hasPorts(each.protocol) || !isKeptOpen(each)),
  );
  const ofContainers = containerConnections
    .filter((each) => !isGone(each))
    .map((each) => `${exactPeer(each, each)}:${portText(each)}`);
  const ingress = [
    ...ports.flatMap((port) => port.peers.map(({ text }) => `${bracketed(text)}:${portText(port)}`)),
    ...new Set(ofContainers.toSorted()),
  ];
  const items = ingress.length === 0 ? [] : (ruleOfTexts({}, { ingress: ingress.join() }).ingress ?? []);
  const gone = containerConnections.filter(isGone).map(({ subject }) => subject);
  const notes = [
    ...wideningNotes([...ports, ...pings]),
    ...ports
      .filter((port) => futureDhcpPeers(port).length > 0)
      .map(
        (port) =>
          `${portText(port)} is opened to private addresses, for the renewals and new clients of DHCP`,
      ),
    ...omissionNotes(pings, others),
    ...goneNotes(gone),
  ];
  return {
    name,
    isService: false,
    ingress,
    egress: [],
    ...(notes.length > 0 && { notes }),
    rule: { ...ruleOf([...items, ...pings.flatMap(pingItems)]) },
  };
}

export interface HostPeer {
  /** An address, a CIDR or `world`. */
  text: string;
  /** How many clients it stands for. With more than one, it also allows others. */
  clients: number;
}

function groupAddresses(
  addresses: readonly string[],
  keyOf: (address: string) => string,
): [string, string[]][] {
  const groups = new Map<string, string[]>();
  for (const address of addresses) {
    const key = keyOf(address);
    (groups.get(key) ?? groups.set(key, []).get(key)!).push(address);
  }
  return [...groups];
}

/** Returns the peers for the clients in one range: their addresses, else their subnets, else the range itself. */
function peersIn(range: string, addresses: readonly string[]): HostPeer[] {
  if (addresses.length <= MAX_PEERS) return addresses.map((text) => ({ text, clients: 1 }));
  const subnets = groupAddresses(
    addresses,
    (address) => prefixAround(address, SUBNET[ipFamily(address)]).text,
  );
  // If the record for a range is full, it has lost clients, which may be in other subnets.
  if (subnets.length > MAX_PEERS || addresses.length >= CLIENTS_PER_RANGE)
    return [{ text: range, clients: addresses.length }];
  return subnets.map(([subnet, { 0: first = subnet, length }]) => ({
    text: length === 1 ? first : subnet,
    clients: length,
  }));
}

/**
 * Returns a short list of peers that covers the clients of a host's port: their addresses, or their subnets if there are
 * too many, or else the whole range. Clients in private ranges never open a port to the internet. `world` does not
 * include the hosts of the cluster, so these are always listed by address.
 */
export function toHostPeers(
  addresses: readonly string[],
  isClusterHost: (address: string) => boolean,
): HostPeer[] {
  const hosts = addresses.filter(isClusterHost).map((text) => ({ text, clients: 1 }));
  const others = addresses.filter((address) => !isClusterHost(address));
  const ranges = groupAddresses(others, (address) => privateRangeAround(address) ?? WORLD);
  const peers = ranges.flatMap(([range, inside]) => peersIn(range, inside));
  const world = peers.find(({ text }) => text === WORLD);
  return [...hosts, ...(world === undefined ? peers : [world])];
}
