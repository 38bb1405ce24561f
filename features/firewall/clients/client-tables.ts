/**
 * Tables of nftables that note whom the host's ports answer. They see replies after netfilter has translated them, so a
 * published port has the host's number. A scan adds nothing: it gets resets, ICMP errors, or handshakes that never end.
 */
import type { Family } from '../../../base/core/index.ts';
import { HOST_CLIENTS_TABLE as TABLE, OWN_DEVICES } from '../../../network/datapath/index.ts';
import {
  DYNAMIC_SIZE,
  hasIpv6,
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
const TCP = 6;
/** The type of an echo request, by the protocol and the type of its reply. */
const ECHO_REQUESTS: Record<string, number> = { '1 0': 8, '58 129': 128 };

type AnsweredClient = Omit<HostClient, 'lastSeen'>;

function clientSet(family: Family): NftSet {
  return { name: 'answered', key: [nft.DESTINATION[family], nft.PROTOCOL, nft.SOURCE_PORT] };
}

function clientTable(family: Family): TableContent {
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
  return { sets: [set], chains: [{ name: 'replies', base, rules }] };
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
  #generation: number | undefined;

  /** Writes the tables if they are missing or another program has changed them. */
  ensure(): void {
    const generation = (): number | undefined => this.#tables[0]?.table.generation();
    if (generation() === this.#generation) return;
    const chains = readChains();
    for (const { family, table } of this.#tables) table.repair(clientTable(family), chains);
    this.#generation = generation();
  }

  /** Returns the clients of the last seconds. With `isFull`, there were more. */
  read(): { clients: AnsweredClient[]; isFull: boolean } {
    const sets = this.#tables.map(({ family, table }) => table.keysOf(clientSet(family)));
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
