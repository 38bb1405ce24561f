/** Finds the combinations of an egress and an ingress set that connections on this host can get. */
import {
  DISTANCES,
  type Direction,
  lookupOrder,
  PEER_ANY,
  PEER_NETWORK,
  type RequestKey,
} from '../../../policy/index.ts';
import { allEntries, type Position, type RequestTable, type SetEntry, valueAt } from './request-table.ts';

/** Numbers of sets; 0 for none. */
export type SetPair = Record<Direction, number>;

/** Whether a client can be on the network of a server's address. Both are subjects. */
export type CanBeNear = (client: number, server: number) => boolean;

type Ports = Pick<RequestKey, 'port' | 'portBits'>;

/** One direction of a subject. */
interface Side {
  subject: number;
  /** The ports with rules on requests. */
  ports: Ports[];
  /** Whether it can have a set for a peer. This spares the lookups for most pairs of subjects. */
  restricts: (peer: number) => boolean;
}

/** Returns the pairs in ascending order. Each set is also paired with 0, for peers without rules on this host. */
export function listSetPairs(table: RequestTable, canBeNear: CanBeNear): SetPair[] {
  const pairs = new Map<number, SetPair>();
  const add = (pair: SetPair): unknown => pairs.set(pair.egress * 65_536 + pair.ingress, pair);
  for (const [, entry] of allEntries(table))
    for (const distance of DISTANCES) add({ egress: 0, ingress: 0, [entry.direction]: entry[distance] });
  const servers = listSides(table, 'ingress');
  for (const { subject: client, ports, restricts } of listSides(table, 'egress')) {
    for (const { subject: server, ...other } of servers.filter(
      (each) => restricts(each.subject) && each.restricts(client),
    )) {
      if (!ports.some((one) => other.ports.some((each) => overlap(one, each)))) continue;
      for (const distance of canBeNear(client, server) ? DISTANCES : (['far'] as const))
        pairsBetween(table, { client, server, distance }).forEach(add);
    }
  }
  pairs.delete(0);
  return [...pairs].toSorted(([a], [b]) => a - b).map(([, pair]) => pair);
}

/** Returns the subjects that have rules on requests in a direction. */
function listSides(table: RequestTable, direction: Direction): Side[] {
  return [...table].flatMap(([subject, peers]) => {
    const entriesFor = (peer: number): SetEntry[] =>
      peers.get(peer)?.filter((entry) => entry.direction === direction) ?? [];
    const ports = entriesFor(PEER_ANY);
    const isGeneral = [...ports, ...entriesFor(PEER_NETWORK)].some(({ far, near }) => far + near > 0);
    return ports.length === 0
      ? []
      : { subject, ports, restricts: (peer: number) => isGeneral || peers.has(peer) };
  });
}

function overlap(a: Ports, b: Ports): boolean {
  return (a.port ^ b.port) >> (16 - Math.min(a.portBits, b.portBits)) === 0;
}

/** Looks up both sides on each prefix of ports that one of them has an entry for. */
function pairsBetween(
  table: RequestTable,
  { client, server, distance }: { client: number; server: number } & Pick<Position, 'distance'>,
): SetPair[] {
  const entriesFor = (subject: number, peer: number): Ports[] =>
    lookupOrder(peer, distance).flatMap((each) => table.get(subject)?.get(each) ?? []);
  return [...entriesFor(client, server), ...entriesFor(server, client)].map(({ port, portBits }) => {
    const setOf = (subject: number, direction: Direction, peer: number): number =>
      valueAt(table, { subject, key: { direction, peer, port, portBits }, distance }) ?? 0;
    return { egress: setOf(client, 'egress', server), ingress: setOf(server, 'ingress', client) };
  });
}
