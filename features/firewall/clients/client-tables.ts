/**
 * While the host firewall is in audit mode, weir records which other machines use the host's ports, so that `weir
 * policy suggest --firewall` can write rules for them. This file builds and reads the nftables tables that collect
 * these clients in the kernel. The tables drop nothing.
 *
 * A port scan must not count as a client, so the tables record the host's replies, not the requests. A scan gets only
 * resets, ICMP errors or handshakes that it never completes, and none of these is recorded. The tables see a reply
 * after netfilter's NAT, so a published port appears with its number on the host. A UDP datagram also counts without a
 * reply, if a socket is bound to its port.
 *
 * Example: 203.0.113.7 connects to port 22. After the handshake, each reply keeps the key "203.0.113.7 6 22" (client,
 * protocol, port) in the set `answered` for another 15 s. client-recorder.ts reads the set every 5 s.
 */
import { type Family, ICMP, ICMP6, parseCidr, SCTP, TCP, UDP } from '../../../base/core/index.ts';
import { HOST_CLIENTS_TABLE as TABLE, OWN_DEVICES } from '../../../network/datapath/index.ts';
import {
  DYNAMIC_SIZE,
  hasIpv6,
  listeningSockets,
  nft,
  NftTable,
  readChains,
  removeNftTable,
} from '../../../base/kernel/index.ts';
import type { NftSet, TableContent } from '../../../base/kernel/index.ts';
import { hasPorts, type HostClient } from '../../../observe/index.ts';

const FAMILIES = { 4: 'ip', 6: 'ip6' } as const;
/** The priority of the chain for replies. It runs after source NAT, which has the priority 100. */
const PRIORITY = 150;
/** A client stays in the set for this time after its last reply. */
const KEPT_SECONDS = 15;
/** The priority of the chain for requests. It runs before destination NAT (-100), so it sees the host's port. */
const BEFORE_DNAT = -140;
const IGMP = 2;
/** TCP, ICMP, IGMP, ICMPv6 and SCTP. Their requests are not recorded: their clients get a reply, or need no rule. */
const ANSWERED = [TCP, ICMP, IGMP, ICMP6, SCTP];
/** The client ports of DHCP and DHCPv6, and the port of mDNS. They need no rule. */
const ALWAYS_OPEN: ReadonlySet<number> = new Set([68, 546, 5353]);
/** The multicast addresses. */
const GROUPS = { 4: '224.0.0.0/4', 6: 'ff00::/8' } as const;
/** The type of an echo request, by the protocol and the type of its reply. */
const ECHO_REQUESTS: Record<string, number> = { [`${ICMP} 0`]: 8, [`${ICMP6} 129`]: 128 };

type AnsweredClient = Omit<HostClient, 'lastSeen'>;

/**
 * Returns the set of clients that got a reply. In a reply, the client is the destination and the host's port is the
 * source.
 */
function clientSet(family: Family): NftSet {
  return { name: 'answered', key: [nft.DESTINATION[family], nft.PROTOCOL, nft.SOURCE_PORT] };
}

/** Returns the set of clients that get no reply, or one that conntrack cannot match, such as DHCP clients. */
function senderSet(family: Family): NftSet {
  return { name: 'received', key: [nft.SOURCE[family], nft.PROTOCOL, nft.PORT] };
}

/** Returns the sets and chains that record the senders of UDP datagrams to these ports, and of protocols without ports. */
function senderContent(family: Family, ports: readonly number[]): TableContent {
  const set = senderSet(family);
  const listening: NftSet = {
    name: 'listening',
    key: [nft.PORT],
    elements: new Map(ports.map((port) => [`${port}`, ''])),
  };
  const destinations = [
    nft.isLocal(nft.DESTINATION),
    nft.isTo('broadcast'),
    nft.within(nft.DESTINATION, parseCidr(GROUPS[family])),
  ];
  const skipped = [...ANSWERED.map(nft.protocol), nft.isReply, nft.input('lo'), nft.input(OWN_DEVICES)];
  const record = nft.remember(set, KEPT_SECONDS);
  return {
    sets: [set, listening],
    chains: [
      {
        name: 'requests',
        base: { hook: 'prerouting', type: 'filter', priority: BEFORE_DNAT },
        rules: [
          ...skipped.map((term) => [term, nft.accept]),
          ...destinations.map((term) => [term, nft.goTo('to-host')]),
        ],
      },
      {
        name: 'to-host',
        rules: [
          [nft.isLocal(nft.SOURCE), nft.accept], // the host receives its own broadcasts
          [nft.protocol(UDP), nft.inSet(listening), record],
          [nft.protocol(UDP), nft.accept],
          [record],
        ],
      },
    ],
  };
}

/** Returns the table of one IP version. `ports` are the UDP ports to which sockets are bound. */
function clientTable(family: Family, ports: readonly number[]): TableContent {
  const set = clientSet(family);
  const isAnswer = [nft.isReply, nft.state('established')];
  const record = [nft.isLocal(nft.SOURCE), nft.remember(set, KEPT_SECONDS)];
  // `accept` only ends the recording: these tables drop nothing. Conntrack marks TCP as `assured` after the handshake.
  const rules = [
    [nft.output('lo'), nft.accept],
    [nft.output(OWN_DEVICES), nft.accept],
    [nft.protocol(TCP), ...isAnswer, nft.status('assured'), ...record],
    [nft.protocol(TCP), nft.accept],
    [...isAnswer, ...record],
  ];
  const base = { hook: 'postrouting', type: 'filter', priority: PRIORITY } as const;
  const senders = senderContent(family, ports);
  return { sets: [set, ...senders.sets], chains: [{ name: 'replies', base, rules }, ...senders.chains] };
}

/**
 * Parses a key of a set. For ICMP, the port field holds the type and the code of the reply, and the result has the type
 * of its request.
 */
function parseClient(key: string): AnsweredClient {
  const [address = '', ...numbers] = key.split(' ');
  const [protocol = 0, port = 0] = numbers.map(Number);
  if (hasPorts(protocol)) return { address, protocol, port };
  return { address, protocol, port: ECHO_REQUESTS[`${protocol} ${port >> 8}`] ?? 0 };
}

/** Writes and reads the tables for IPv4 and IPv6. Methods throw KernelError. */
export class ClientTables {
  readonly #tables = (hasIpv6() ? ([4, 6] as const) : ([4] as const)).map((family) => ({
    family,
    table: new NftTable({ family: FAMILIES[family], table: TABLE }),
  }));
  /** The generation of the kernel's ruleset and the UDP ports, as of the last write. */
  #written: string | undefined;

  /** Writes the tables if they are missing, another program has changed them, or other UDP ports are in use. */
  ensure(): void {
    const bound = listeningSockets('udp').map(({ local }) => local.port);
    const ports = bound.filter((port) => !ALWAYS_OPEN.has(port)).toSorted((a, b) => a - b);
    const state = (): string => `${this.#tables[0]?.table.generation()} ${ports.join()}`;
    if (state() === this.#written) return;
    const chains = readChains();
    for (const { family, table } of this.#tables) table.repair(clientTable(family, ports), chains);
    this.#written = state();
  }

  /** Returns the recent clients. `isFull` means that a set has reached its size limit, so some may be missing. */
  read(): { clients: AnsweredClient[]; isFull: boolean } {
    const sets = this.#tables.flatMap(({ family, table }) =>
      [clientSet(family), senderSet(family)].map((set) => table.keysOf(set)),
    );
    return {
      clients: sets.flat().map(parseClient),
      isFull: sets.some(({ length }) => length >= DYNAMIC_SIZE),
    };
  }

  /** Closes the handles. The tables stay in the kernel. */
  close(): void {
    for (const { table } of this.#tables) table.close();
  }
}

/** Removes the tables from the kernel. Idempotent. Throws KernelError. */
export function removeClientTables(): void {
  const families = readChains().flatMap(({ family, table }) => (table === TABLE ? family : []));
  for (const family of new Set(families)) removeNftTable({ family, table: TABLE });
}
