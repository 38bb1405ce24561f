/**
 * A BPF map has a fixed size, and a full connection table drops new connections. This file chooses the sizes when the
 * agent loads the maps. A size from the setting `bpf-map-size` comes first. Otherwise the connection table, weir_ct, is
 * sized by the host's memory and by `nf_conntrack_max`, much as Linux sizes its own. The maps for its address
 * translations (weir_nat, weir_balance) and its eviction queues (weir_young, weir_old) follow from that.
 */
import { totalmem } from 'node:os';
import { join } from 'node:path';
import { BpfMap, readSysctl } from '../../base/kernel/index.ts';

/** Number of entries by map name. */
export type MapSizes = Record<string, number>;

export interface HostSize {
  /** Bytes of memory. */
  memory: number;
  /** `nf_conntrack_max`; 0 if it is unlimited, or netfilter tracks no connections. */
  conntrackMax: number;
}

const GB = 2 ** 30;
/**
 * On a host with up to 4 GB, Linux's default for `nf_conntrack_max` is at most this.
 * @limit connections | open connections of all containers, on a host with up to 4 GB of memory | New connections are
 * dropped, and open ones continue. | bpf-map-size: ct=N
 */
const SMALL_HOST = 1 << 16;
/**
 * This equals Linux's default for `nf_conntrack_max` on a host with more than 4 GB.
 * @limit connections | open connections of all containers, on a host with more than 4 GB of memory | New connections
 * are dropped, and open ones continue. | bpf-map-size: ct=N
 */
const LARGE_HOST = 1 << 18;
/**
 * Bytes of memory that the host must have for each connection. This limits how far `nf_conntrack_max` enlarges the
 * table.
 */
const MEMORY_PER_CONNECTION = 8192;
/** The most open connections for which the table is sized automatically. */
const MAX_CONNECTIONS = 1 << 23;
/** The part of weir_ct that open connections may use; see bpf/lib/connection/table.h. */
const OPEN_FRACTION = 3 / 4;
/** The size of weir_young, the eviction queue of the latest connections, as a fraction of weir_ct. */
const YOUNG_FRACTION = 1 / 16;

export function readHostSize(): HostSize {
  return { memory: totalmem(), conntrackMax: Number(readSysctl('net.netfilter.nf_conntrack_max') ?? 0) };
}

/** Returns the number of open connections for a host. It is a power of two, so it rarely changes with the memory. */
export function connectionsFor({ memory, conntrackMax }: HostSize): number {
  const wanted = 2 ** Math.ceil(Math.log2(conntrackMax));
  const affordable = 2 ** Math.floor(Math.log2(memory / MEMORY_PER_CONNECTION));
  return Math.max(memory > 4 * GB ? LARGE_HOST : SMALL_HOST, Math.min(wanted, affordable, MAX_CONNECTIONS));
}

/**
 * Returns the sizes of the maps: the configured ones, and those that follow from them or from the host. Unless it is
 * configured, a map for connections is never smaller than the one that is in use (`pinned`): that would need a migration,
 * and the connections might not fit.
 */
export function mapSizesFor(configured: MapSizes, host: HostSize, pinned: MapSizes = {}): MapSizes {
  const atLeast = (name: string, size: number): number => Math.max(size, pinned[name] ?? 0);
  const automatic = atLeast('weir_ct', Math.ceil(connectionsFor(host) / OPEN_FRACTION));
  const { weir_ct: ct = automatic, weir_service: services } = configured;
  return {
    weir_ct: ct,
    weir_old: ct,
    weir_young: Math.ceil(ct * YOUNG_FRACTION),
    weir_nat: atLeast('weir_nat', ct),
    weir_balance: atLeast('weir_balance', Math.floor(ct * OPEN_FRACTION)),
    // weir_frontend has at most one entry for each of weir_service
    ...(services !== undefined && { weir_frontend: services }),
    ...configured,
  };
}

/** Returns the sizes for this host, whose maps in use are pinned in `folder`. */
export function mapSizesOfHost(configured: MapSizes, folder: string): MapSizes {
  return mapSizesFor(
    configured,
    readHostSize(),
    pinnedSizes(folder, ['weir_ct', 'weir_nat', 'weir_balance']),
  );
}

/** Returns the size of each named map that is pinned in the folder. Maps without a pin are left out. */
export function pinnedSizes(folder: string, names: readonly string[]): MapSizes {
  const sizes: MapSizes = {};
  for (const name of names) {
    const map = BpfMap.openPinned(join(folder, name));
    if (map !== undefined) sizes[name] = map.maxEntries;
    map?.close();
  }
  return sizes;
}
