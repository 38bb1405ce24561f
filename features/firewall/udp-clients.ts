/**
 * The host firewall lets replies pass, and relies on conntrack to tell them from requests. After `conntrack -F`, a UDP
 * server's next datagram looks like the start of an outgoing flow, so its client's datagrams would pass as replies,
 * whatever the rules say. This file therefore records the UDP clients of the host's servers in nftables sets, which
 * outlast such a flush. resumed-connections.ts uses them to recognize those flows.
 *
 * The sets mirror conntrack: each datagram between a server and its client renews the entry, in either direction, and
 * the entry lasts as long as conntrack's. A denied datagram begins no entry, because conntrack keeps none for it.
 *
 * Example: 203.0.113.5 port 4000 subscribes to a stream on port 5000, and then stays silent for an hour. Its request
 * adds "203.0.113.5 . 4000 . 5000" to `udp-clients-ipv4`, and each datagram of the stream renews that entry.
 *
 * New sets are empty, although there may be clients: when the first rule is set, after `nft flush ruleset`, and in the
 * guard of each new agent. `recallUdpClients` fills them from conntrack.
 *
 * If a set is full, the server's port is added to `udp-crowded-ports` instead. Every peer of such a port counts as a
 * client, so the rules check all its datagrams, even replies to flows that the host has started. A full set therefore
 * never lets a denied client pass.
 */
import { ipFamily, type Steps, UDP } from '../../base/core/index.ts';
import { nft, trackedConnectionsOf } from '../../base/kernel/index.ts';
import type { NftChain, NftSet, NftTable, TableContent, TrackedConnection } from '../../base/kernel/index.ts';
import { OWN_DEVICES, RESUMED } from '../../network/datapath/index.ts';
import { HAS_ANY_STAMP } from './decided-connections.ts';
import { DOCKER_BRIDGES } from './docker-bridges.ts';

/** How long conntrack keeps an idle flow by default: a short exchange, and a stream (120 s in newer kernels). */
const SECONDS = { exchange: 30, stream: 180 } as const;
/**
 * @limit policy | active UDP clients that the host firewall remembers, for IPv4 and for IPv6 each | On a port whose
 * clients do not fit, the rules also check the replies to flows that the host starts from that port
 * ([details](host-firewall.md#after-conntrack--f)).
 */
const MOST_CLIENTS = 262_144;
const FLOWS_PER_STEP = 1000;
const FAMILIES = [4, 6] as const;
const isUdp = nft.protocol(UDP);
/** Matches a flow that a server has begun to its client, because conntrack had lost the client's own. */
const isResumed = nft.hasLabel(RESUMED);

const CLIENTS = FAMILIES.map((family): NftSet => ({
  name: `udp-clients-ipv${family}`,
  key: [nft.SOURCE[family], nft.SOURCE_PORT, nft.PORT],
  capacity: MOST_CLIENTS,
}));
const CROWDED_PORTS: NftSet = { name: 'udp-crowded-ports', key: [nft.PORT] };

/** The fields in which a datagram of one direction has the keys of the sets. */
interface Direction {
  chain: string;
  client: typeof nft.SOURCE;
  clientPort: nft.Field;
  serverPort: nft.Field;
}

const FROM_CLIENT: Direction = {
  chain: 'udp-from-client',
  client: nft.SOURCE,
  clientPort: nft.SOURCE_PORT,
  serverPort: nft.PORT,
};
const TO_CLIENT: Direction = {
  chain: 'udp-to-client',
  client: nft.DESTINATION,
  clientPort: nft.PORT,
  serverPort: nft.SOURCE_PORT,
};

/** Returns the sets with the keys that they have for datagrams of one direction. */
function keysOf({ client, clientPort, serverPort }: Direction): {
  clients: { isOfFamily: nft.Term; set: nft.SetKey }[];
  crowdedPorts: nft.SetKey;
} {
  const clients = FAMILIES.map((family, at) => ({
    isOfFamily: [...nft.ipVersion(family), ...isUdp],
    set: { name: CLIENTS[at]!.name, key: [client[family], clientPort, serverPort] },
  }));
  return { clients, crowdedPorts: { name: CROWDED_PORTS.name, key: [serverPort] } };
}

/** Returns the chain that records the client of a datagram. It gives no verdict. */
function recordingChain(direction: Direction): NftChain {
  const { clients, crowdedPorts } = keysOf(direction);
  // A rule ends at `remember` if its set is full.
  const rules = clients.flatMap(({ isOfFamily, set }) => [
    [nft.status('assured'), isOfFamily, nft.remember(set, SECONDS.stream), nft.back],
    [isResumed, isOfFamily, nft.remember(set, SECONDS.stream), nft.back], // it may have been a stream before
    [isOfFamily, nft.remember(set, SECONDS.exchange), nft.back],
  ]);
  const crowded = [isUdp, nft.remember(crowdedPorts, SECONDS.stream)];
  return { name: direction.chain, rules: [...rules, crowded] };
}

const [fromClient, toClient] = [nft.goTo(FROM_CLIENT.chain), nft.goTo(TO_CLIENT.chain)];

/** The chains for the datagrams of the host's processes. Those with containers on weir's networks are not recorded. */
const PROCESS_CHAINS: readonly NftChain[] = [
  {
    name: 'udp-to-process',
    rules: [[isUdp, nft.notInput('lo'), nft.notInput(OWN_DEVICES), fromClient]],
  },
  {
    name: 'udp-from-process',
    rules: [
      [HAS_ANY_STAMP, toClient], // most answers end here, without the slower conditions below
      [nft.output('lo'), nft.back],
      [nft.output(OWN_DEVICES), nft.back],
      [nft.isReply, toClient],
      [isResumed, toClient],
    ],
  },
];

/** The chain for the datagrams of servers behind destination NAT, or on Docker's bridges. */
const FORWARDED: NftChain = {
  name: 'udp-forwarded',
  rules: [
    [nft.status('dnat'), nft.isReply, toClient],
    [nft.status('dnat'), fromClient],
    ...DOCKER_BRIDGES.map((name) => [nft.output(name), nft.back]),
    ...DOCKER_BRIDGES.map((name) => [nft.input(name), nft.isReply, toClient]),
    [nft.isReply, nft.back],
    [isResumed, toClient],
  ],
};

/** The sets and chains that the rules of `RECORD_UDP` need. */
export const UDP_CLIENTS: TableContent = {
  sets: [...CLIENTS, CROWDED_PORTS],
  chains: [recordingChain(FROM_CLIENT), recordingChain(TO_CLIENT), ...PROCESS_CHAINS, FORWARDED],
};

/** The rules that record a datagram, for each place in the table. None drops a packet. */
export const RECORD_UDP = {
  /** For a datagram that the rules are about to check. It may be denied, so it only counts if conntrack has kept its flow. */
  beforeVerdict: [isUdp, nft.status('confirmed'), nft.jump(FROM_CLIENT.chain)],
  /**
   * For a client's datagram to the host whose flow has a "stamp": the conntrack labels of an allowed connection
   * (decided-connections.ts). It saves the lookup of a route, which `input` needs.
   */
  stampedInput: [HAS_ANY_STAMP, fromClient],
  /** Ends a rule for clients' packets to the host's addresses that the rules have allowed. The packet then passes. */
  input: nft.goTo('udp-to-process'),
  output: [isUdp, nft.jump('udp-from-process')],
  forward: [isUdp, nft.jump(FORWARDED.name)],
  /** For the first datagram of a flow, after all filters. It covers a container's own address on Docker's bridge. */
  postrouting: DOCKER_BRIDGES.map((name) => [isUdp, nft.output(name), nft.jump(FROM_CLIENT.chain)]),
} as const;

/** The conditions of which one matches if a datagram goes from a server to one of its clients. */
export const IS_TO_UDP_CLIENT: readonly nft.Term[] = [
  ...keysOf(TO_CLIENT).clients.map(({ isOfFamily, set }) => [...isOfFamily, ...nft.inSet(set)]),
  [...isUdp, ...nft.inSet(keysOf(TO_CLIENT).crowdedPorts)],
];

type RecordingTable = Pick<NftTable, 'remember'>;

/**
 * Adds the clients of the UDP flows that conntrack has to the sets of the tables, and pauses after each batch. It also
 * adds the host's own outgoing flows, which is harmless: no datagram for another machine matches their entries. Throws
 * KernelError.
 */
export function* recallUdpClients(tables: () => readonly RecordingTable[]): Steps<void> {
  const batch: TrackedConnection[] = [];
  for (const flow of trackedConnectionsOf(UDP, RESUMED)) {
    if (batch.push(flow) < FLOWS_PER_STEP) continue;
    record(batch.splice(0), tables());
    yield;
  }
  record(batch, tables());
}

function record(flows: readonly TrackedConnection[], tables: readonly RecordingTable[]): void {
  const ends = flows.map(({ source, destination, newDestination, hasLabel: isTurnedAround }) =>
    isTurnedAround
      ? { client: destination, serverPort: source.port }
      : { client: source, serverPort: (newDestination ?? destination).port },
  );
  for (const [at, set] of CLIENTS.entries()) {
    const ofFamily = ends.filter(({ client }) => ipFamily(client.address) === FAMILIES[at]);
    const keys = ofFamily.map(({ client, serverPort }) => `${client.address} ${client.port} ${serverPort}`);
    const ports = [...new Set(ofFamily.map(({ serverPort }) => String(serverPort)))];
    for (const table of tables)
      if (!table.remember(set, keys, SECONDS.stream)) table.remember(CROWDED_PORTS, ports, SECONDS.stream);
  }
}
