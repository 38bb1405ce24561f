/** Builds the answers of Hubble's API, in the form that the encoder takes. */
import type { api } from '../../base/core/index.ts';
import type { FlowSource } from '../flow-source.ts';
import { type Message, hubbleNamespace, toHubbleFlow } from './flow.ts';
import type { Timestamp } from './request.ts';

const NODE_STATES = { connected: 'NODE_CONNECTED', unavailable: 'NODE_UNAVAILABLE' } as const;
const HOUR_MS = 3_600_000;

function toTimestamp(time: string): Timestamp {
  const fraction = /\.(\d{1,9})/.exec(time)?.[1] ?? '';
  return { seconds: Math.floor(Date.parse(time) / 1000), nanos: Number(fraction.padEnd(9, '0')) };
}

function flowResponse(record: api.Flow): Message {
  const time = toTimestamp(record.time);
  const flow = toHubbleFlow(record);
  // the fields whose JSON form differs
  Object.assign(flow, { time, is_reply: { value: flow['is_reply'] }, drop_reason_desc: flow['drop_reason'] });
  return { flow, node_name: record.node, time };
}

export function recordResponse(record: api.FlowRecord): Message {
  if (record.type !== 'lost' && record.type !== 'host') return flowResponse(record);
  const time = toTimestamp(new Date().toISOString());
  if (record.type === 'lost')
    return { lost_events: { source: 'HUBBLE_RING_BUFFER', num_events_lost: record.count }, time };
  const { node, state, reason } = record;
  return {
    node_status: { state_change: NODE_STATES[state], node_names: [node], message: reason },
    node_name: node,
    time,
  };
}

function flowNumbers(hosts: api.FlowHost[]): Message {
  const sum = (field: 'kept' | 'capacity' | 'seen'): number =>
    hosts.reduce((total, host) => total + host[field], 0);
  const uptime_ns = Math.round(Math.max(0, ...hosts.map((host) => host.uptimeSeconds)) * 1e9);
  return { num_flows: sum('kept'), max_flows: sum('capacity'), seen_flows: sum('seen'), uptime_ns };
}

function versionText(host: api.FlowHost | undefined): string {
  return host?.version ? `weir ${host.version}` : '';
}

export async function serverStatus(source: FlowSource): Promise<Message> {
  const hosts = await source.hosts('cluster');
  const unavailable = hosts.filter((host) => host.state === 'unavailable').map((host) => host.node);
  return {
    ...flowNumbers(hosts),
    num_connected_nodes: { value: hosts.length - unavailable.length },
    num_unavailable_nodes: { value: unavailable.length },
    unavailable_nodes: unavailable,
    version: versionText(hosts.find((host) => host.local)),
  };
}

export async function nodeList(source: FlowSource): Promise<Message> {
  const nodes = (await source.hosts('cluster')).map((host) => ({
    name: host.node,
    version: versionText(host),
    address: host.address,
    state: NODE_STATES[host.state],
    ...flowNumbers([host]),
  }));
  return { nodes };
}

/** Lists the projects in the kept flows of the last hour. */
export async function namespaceList(source: FlowSource, signal: AbortSignal): Promise<Message> {
  const names = new Set<string | undefined>();
  for await (const records of source.observe(
    { since: new Date(Date.now() - HOUR_MS).toISOString() },
    signal,
  )) {
    for (const record of records)
      if ('source' in record) names.add(hubbleNamespace(record.source)).add(hubbleNamespace(record.destination));
  }
  return {
    namespaces: [...names]
      .filter((name) => name !== undefined)
      .toSorted()
      .map((namespace) => ({ namespace })),
  };
}
