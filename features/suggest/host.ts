/** Suggests the rule of the host firewall that allows the clients which the host's ports have answered. */
import type { api } from '../../base/core/index.ts';
import { hasPorts, type HostClient, protocolName, type SeenConnection } from '../../observe/index.ts';
import { type Rule, ruleOfTexts } from '../../policy/index.ts';
import { type HostPeer, toHostPeers, WORLD } from './host-peers.ts';
import { goneAmong, joinTexts, notesOn } from './notes.ts';
import { exactPeer } from './peers.ts';

const ICMP_FAMILIES: Record<number, 'IPv4' | 'IPv6'> = { 1: 'IPv4', 58: 'IPv6' };

type Port = Pick<HostClient, 'protocol' | 'port'>;
type Item = NonNullable<Rule['ingress']>[number];

export interface HostObservations {
  /** Name of the host. */
  name: string;
  clients: readonly HostClient[];
  /** All connections of its containers. */
  seen: readonly SeenConnection[];
  running: Parameters<typeof goneAmong>[0];
  isClusterHost: (address: string) => boolean;
  /** Whether weir keeps a port open without a rule, unless a deny rule closes it. */
  isKeptOpen: (port: Port) => boolean;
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
    .map(({ addresses, ...port }) => ({ ...port, peers: toHostPeers(addresses.toSorted(), isClusterHost) }));
}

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

/** Returns the notes on what a list of peers and ports cannot say. */
function omissionNotes(pings: readonly Allowed[], others: readonly HostClient[]): string[] {
  const protocols = others.map(({ protocol, address }) => `${protocolName(protocol)} from ${address}`);
  return [
    ...(pings.length > 0 ? ['the host has answered ping, which only the rule of --policy allows'] : []),
    ...(others.length > 0
      ? [`left out: protocol ${joinTexts(protocols)}; an item without a port allows all protocols of its peer`]
      : []),
  ];
}

/** `ingress` has the items for `weir firewall set`; `rule` also allows ping. */
export function hostSuggestionFor(observations: HostObservations): api.PolicySuggestion {
  const { name, seen, running, isKeptOpen, ruleOf } = observations;
  const clients = observations.clients.filter((client) => !isKeptOpen(client));
  const isPing = ({ protocol, port }: Port): boolean => protocol in ICMP_FAMILIES && port !== 0;
  const ports = byPort(
    clients.filter(({ protocol }) => hasPorts(protocol)),
    observations,
  );
  const pings = byPort(clients.filter(isPing), observations);
  const others = clients.filter((client) => !hasPorts(client.protocol) && !isPing(client));
  const isGone = goneAmong(running);
  const inside = seen.filter(
    (each) => each.direction === 'egress' && each.peer === 'host' && !isKeptOpen(each),
  );
  const ofContainers = inside
    .filter((each) => !isGone(each))
    .map((each) => `${exactPeer(each, each)}:${portText(each)}`);
  const ingress = [
    ...ports.flatMap((port) => port.peers.map(({ text }) => `${bracketed(text)}:${portText(port)}`)),
    ...new Set(ofContainers.toSorted()),
  ];
  const items = ingress.length === 0 ? [] : (ruleOfTexts({}, { ingress: ingress.join() }).ingress ?? []);
  const gone = inside.filter(isGone).map(({ subject }) => subject);
  const notes = [
    ...wideningNotes([...ports, ...pings]),
    ...omissionNotes(pings, others),
    ...notesOn([], gone),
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
