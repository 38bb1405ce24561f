/**
 * Tables of nftables that note the clients of the host's ports. They see replies after netfilter has translated them, so a
 * published port has the host's number. A scan adds nothing: it gets resets, ICMP errors, or handshakes that never end. A
 * datagram counts without a reply if a socket has its port.
 */
import { type Family, parseCidr } from '../../../base/core/index.ts';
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
/** After source translation, which has 100. */
const PRIORITY = 150;
/** A client stays in the set for this time after its last reply. */
const KEPT_SECONDS = 15;
const BEFORE_DNAT = -140;
const [TCP, UDP] = [6, 17];
/** TCP, ICMP, IGMP, ICMPv6 and SCTP: their clients get an answer, or need no rule. */
const ANSWERED = [TCP, 1, 2, 58, 132];
/** The clients of DHCP and DHCPv6, and mDNS, which need no rule. */
const ALWAYS_OPEN: ReadonlySet<number> = new Set([68, 546, 5353]);
const GROUPS = { 4: '224.0.0.0/4', 6: 'ff00::/8' } as const;
/** The type of an echo request, by the protocol and the type of its reply. */
const ECHO_REQUESTS: Record<string, number> = { '1 0': 8, '58 129': 128 };

type AnsweredClient = Omit<HostClient, 'lastSeen'>;

function clientSet(family: Family): NftSet {
  return { name: 'answered', key: [nft.DESTINATION[family], nft.PROTOCOL, nft.SOURCE_PORT] };
}

/** The same for clients that need no answer, or get one that netfilter cannot match, as those of DHCP. */
function senderSet(family: Family): NftSet {
  return { name: 'received', key: [nft.SOURCE[family], nft.PROTOCOL, nft.PORT] };
}

/** Returns the chains that note the senders of datagrams to these ports, and of protocols without ports. */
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
  const note = nft.remember(set, KEPT_SECONDS);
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
          [nft.protocol(UDP), nft.inSet(listening), note],
          [nft.protocol(UDP), nft.accept],
          [note],
        ],
      },
    ],
  };
}

function clientTable(family: Family, ports: readonly number[]): TableContent {
  const set = clientSet(family);
  const isAnswer = [nft.isReply, nft.state('established')];
  const note = [nft.isLocal(nft.SOURCE), nft.remember(set, KEPT_SECONDS)];
  const rules = [
    [nft.output('lo'), nft.accept],
    [nft.output(OWN_DEVICES), nft.accept],
    [nft.protocol(TCP), ...isAnswer, nft.status('assured'), ...note],
    [nft.protocol(TCP), nft.accept],
    [...isAnswer, ...note],
  ];
  const base = { hook: 'postrouting', type: 'filter', priority: PRIORITY } as const;
  const senders = senderContent(family, ports);
  return { sets: [set, ...senders.sets], chains: [{ name: 'replies', base, rules }, ...senders.chains] };
}

/** In place of a port, ICMP has its type and code. */
function parseClient(key: string): AnsweredClient {
  const [address = '', ...numbers] = key.split(' ');
  const [protocol = 0, port = 0] = numbers.map(Number);
  if (hasPorts(protocol)) return { address, protocol, port };
  return { address, protocol, port: ECHO_REQUESTS[`${protocol} ${port >> 8}`] ?? 0 };
}

/** Methods throw KernelError. */
export class ClientTables {
  readonly #tables = (hasIpv6() ? ([4, 6] as const) : ([4] as const)).map((family) => ({
    family,
    table: new NftTable({ family: FAMILIES[family], table: TABLE }),
  }));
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

  /** Returns the clients of the last seconds. With `isFull`, there were more. */
  read(): { clients: AnsweredClient[]; isFull: boolean } {
    const sets = this.#tables.flatMap(({ family, table }) =>
      [clientSet(family), senderSet(family)].map((set) => table.keysOf(set)),
    );
    return {
      clients: sets.flat().map(parseClient),
      isFull: sets.some(({ length }) => length >= DYNAMIC_SIZE),
    };
  }

  /** The tables stay in the kernel. */
  close(): void {
    for (const { table } of this.#tables) table.close();
  }
}

/** Idempotent. Throws KernelError. */
export function removeClientTables(): void {
  for (const { family, table } of readChains()) if (table === TABLE) removeNftTable({ family, table });
}
