/**
 * Counts bytes and connections for Prometheus, by source and destination service. The numbers come from the counters in
 * the eBPF datapath, and not from its events, so they are complete even when events are lost. In the input, an endpoint
 * of 0 means an end that is not a container of this host.
 */
import type { api } from '../../base/core/index.ts';
import { CtState } from '../../bpf/index.ts';
import { isMeshIdentity } from '../../base/identity/index.ts';
import type { EventEnds } from '../event.ts';
import { type FlowNames, toFlowPeer } from '../flow.ts';
import { protocolName } from '../protocol.ts';
import { protocolOf } from './label-values.ts';
import { isContainerIdentity, type Peers } from './peers.ts';
import { Series } from './series.ts';

const OUTCOMES = ['opened', 'accepted', 'refused'] as const;
const DIRECTIONS = ['sent', 'received'] as const;

/** What the datapath has counted from a client to a port of a server. `source` is empty for clients outside. */
export type EdgeTraffic = Omit<EventEnds, 'sourcePort'> &
  Record<'protocol' | (typeof OUTCOMES)[number] | (typeof DIRECTIONS)[number], number>;

function series(name: string, help: string, ...labels: string[]): Series {
  return new Series('counter', `weir_${name}_total`, help, ['source', 'destination', 'protocol', ...labels]);
}

export class TrafficMetrics {
  readonly bytes = series('traffic_bytes', 'Bytes that the client has sent and received', 'direction');
  readonly connections = {
    opened: series('connections_opened', 'New connections that the policy has let pass'),
    accepted: series('connections_accepted', 'Connections that the server has answered'),
    refused: series('connections_refused', 'Connections that got a reset or ICMP unreachable instead'),
  };
  readonly #peers: Peers;

  constructor(peers: Peers) {
    this.#peers = peers;
  }

  add(traffic: EdgeTraffic, names: FlowNames): void {
    // A connection between two hosts of this cluster is counted by the client's host.
    const { sourceEndpoint, sourceIdentity } = traffic;
    if (sourceEndpoint === 0 && isContainerIdentity(sourceIdentity) && !isMeshIdentity(sourceIdentity))
      return;
    const ends = trafficEnds(traffic, names).map((peer) => this.#peers.labelOf(peer));
    const values = [...ends, protocolOf(protocolName(traffic.protocol))];
    for (const direction of DIRECTIONS) this.bytes.count([...values, direction], traffic[direction]);
    // Count zeros too: the series must already exist for `rate()` to see the first refusal.
    for (const outcome of OUTCOMES) this.connections[outcome].count(values, traffic[outcome]);
  }
}

function trafficEnds(traffic: EdgeTraffic, names: FlowNames): api.FlowPeer[] {
  const packet = { ...traffic, sourcePort: 0, ctState: CtState.CT_NEW, service: '::' };
  const outside = { ip: '', identity: traffic.sourceIdentity, labels: [] };
  return [
    traffic.source === '' ? outside : toFlowPeer(packet, 'source', names),
    toFlowPeer(packet, 'destination', names),
  ];
}
