/**
 * weir's history shows how much traffic went from which container to which. The BPF programs count bytes and
 * connections for each edge (bpf/lib/connection/traffic.h). This file takes these counts out of the BPF map, without
 * losing or repeating any while the programs continue to count. observe/history/ calls it every few seconds.
 */
import { Listeners } from '../../base/core/index.ts';
import { decodeEdgeCount, decodeEdgeKey, EdgeFlag } from '../../bpf/index.ts';
import type { DatapathObject, EdgeCount, EdgeKey } from '../../bpf/index.ts';

/** The traffic from one client to one port of a server, within some time. */
export interface TrafficCount {
  /** The client's address; empty for all clients outside. */
  source: string;
  /** The address of the real server, not that of a service or a published port. */
  destination: string;
  /** The server's port, or 0 for protocols without ports. */
  destinationPort: number;
  protocol: number;
  sourceIdentity: number;
  destinationIdentity: number;
  /** The client's endpoint id, or 0 if it is not on this host. At least one of the two ends is. */
  sourceEndpoint: number;
  destinationEndpoint: number;
  /** Whether it passes only because of audit mode. */
  isAudited: boolean;
  /** New connections that policy has let pass. A later count may have them as `accepted` or `refused`. */
  opened: number;
  /** Connections that got a SYN-ACK or, without TCP, a first reply. */
  accepted: number;
  /** Connections that got a reset instead, or an ICMP error about the port or a firewall. */
  refused: number;
  /** Bytes from the client to the server, with the headers from Ethernet on. */
  sent: number;
  /** Bytes from the server to the client. */
  received: number;
}

const NO_ADDRESS = '::';

export class Traffic {
  /** Called with each result of `take` that is not empty. */
  readonly onCounts = new Listeners<[readonly TrafficCount[]]>();
  readonly #object: Pick<DatapathObject, 'maps' | 'isMigrating'>;
  #missed = 0;
  readonly #added: TrafficCount[] = [];

  constructor(object: Pick<DatapathObject, 'maps' | 'isMigrating'>) {
    this.#object = object;
  }

  /**
   * Removes and returns what was counted since the last call, including counts from before a restart. No count is
   * returned twice. Call it every few seconds and from one caller only, because it frees the map for further edges.
   */
  take(): TrafficCount[] {
    if (this.#object.isMigrating) return [];
    const counts = this.#added.splice(0);
    for (const [key, count] of this.#takeEntriesOf(this.#endTurn())) {
      if (key.flags & EdgeFlag.EDGE_MISSED) this.#missed += count.opened;
      else counts.push(toTrafficCount(key, count));
    }
    if (counts.length > 0) this.onCounts.emit(counts);
    return counts;
  }

  /** Counts what the programs have not seen. The next `take` returns it. */
  add(count: TrafficCount): void {
    this.#added.push(count);
  }

  /** Returns the number of packets that could not be counted so far because the map was full. */
  missed(): number {
    return this.#missed;
  }

  /**
   * Starts the next counting period, a "turn", and returns the number of the one that has ended. The programs count
   * even and odd turns in separate entries (EDGE_ODD), so the entries of the ended turn can be read and deleted while
   * counting continues.
   */
  #endTurn(): number {
    const { turn } = this.#object.maps;
    const ended = turn.get(0) ?? 0;
    turn.set(0, (ended + 1) >>> 0);
    return ended;
  }

  /** Deletes and returns the entries of a counting period that has ended. */
  #takeEntriesOf(turn: number): [EdgeKey, EdgeCount][] {
    const map = this.#object.maps.traffic;
    if (map.isEmpty()) return [];
    const keys: Buffer[] = [];
    const entries: [EdgeKey, EdgeCount][] = [];
    for (const { key, value } of map.entries()) {
      const edge = decodeEdgeKey(key);
      if ((edge.flags ^ turn) & EdgeFlag.EDGE_ODD) continue;
      keys.push(key);
      entries.push([edge, decodeEdgeCount(value)]);
    }
    if (keys.length > 0) map.deleteBatch(Buffer.concat(keys), keys.length);
    return entries;
  }
}

function toTrafficCount(key: EdgeKey, count: EdgeCount): TrafficCount {
  return {
    source: key.source === NO_ADDRESS ? '' : key.source,
    destination: key.destination,
    destinationPort: key.destinationPort,
    protocol: key.protocol,
    sourceIdentity: key.sourceIdentity,
    destinationIdentity: key.destinationIdentity,
    sourceEndpoint: key.sourceEndpoint,
    destinationEndpoint: key.destinationEndpoint,
    isAudited: (key.flags & EdgeFlag.EDGE_AUDITED) !== 0,
    opened: count.opened,
    accepted: count.accepted,
    refused: count.refused,
    sent: Number(count.sent),
    received: Number(count.received),
  };
}
