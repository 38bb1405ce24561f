/** Reduces the connection table to what the map of `weir ui` draws. */
import type { api } from '../base/index.ts';

/** A container has no labels here: the page finds it by its address. */
type End = Pick<api.FlowPeer, 'ip' | 'labels'>;

interface OpenConnection {
  source: End;
  destination: End;
  protocol: string;
  port: number;
}

const WORLD = 'reserved:world';
/** By identity; see identity/reserved.ts. */
const ENTITIES = new Map([
  [1, 'reserved:host'],
  [2, WORLD],
  [6, 'reserved:remote-node'],
  [9, WORLD],
  [10, WORLD],
]);
const FIRST_CIDR_IDENTITY = 2 ** 24;
const WITH_PORTS = new Set(['TCP', 'UDP', 'SCTP']);

function endOf(ip: string, identity: number): End {
  const entity = identity >= FIRST_CIDR_IDENTITY ? WORLD : ENTITIES.get(identity);
  return { ip, labels: entity === undefined ? [] : [entity] };
}

/** Returns one for each client, server and port. All outside clients count as one. */
export function openConnections(table: readonly api.BpfConnection[]): OpenConnection[] {
  const found = new Map<string, OpenConnection>();
  for (const entry of table) {
    const [protocol, port] = [entry.protocol.toUpperCase(), entry.destinationPort];
    if (entry.state !== 'established' || !WITH_PORTS.has(protocol)) continue;
    const source = endOf(entry.source, entry.sourceIdentity);
    const destination = endOf(entry.destination, entry.destinationIdentity);
    const client = source.labels.includes(WORLD) ? WORLD : source.ip;
    found.set(`${client} ${destination.ip} ${protocol} ${port}`, { source, destination, protocol, port });
  }
  return [...found.values()];
}
