/**
 * Joins flows into the rows of the view "Flows", so that a connection is one row. One call of `curl` can yield seven
 * flows: two connections to the DNS server, their answers, the verdicts of the client's and the server's host, and the
 * request. These are the "parts" of its row.
 *
 * Flows with the same addresses and ports belong together. A lookup has its own row until the client connects to that
 * name, or to an address of its answer. A denied lookup keeps its row, and so does each further denied request of a connection.
 */
// past the index: the index needs Node.js
import { refusedName } from '../../policy/advice/peers.ts';
import type { Row } from './edge.ts';
import { counted, detailText, DNS_PORT, requestText } from './flow-text.ts';
import { keep } from './keep.ts';
import { partyTitle } from './party.ts';

/** A connection with more flows continues in a new row. */
const MAX_PARTS = 50;
const MAX_KEYS = 5000;
/** The longest pause between two flows of one connection. TCP repeats a dropped SYN after up to 64 seconds. */
const PAUSE_MS = 70_000;
/** The time within which queries for one name count as one lookup, and a connection as its result. */
const LOOKUP_MS = 10_000;

export interface ConnectionRow {
  id: number;
  /** The time of the flow that has started the row. */
  ms: number;
  /** The part that the table shows: the one with the strictest verdict, and then with the most detail. */
  lead: Row;
  /** All its flows, in the order of their arrival. Empty once they have moved to another row. */
  parts: Row[];
}

/** Returns the name that a flow looks up, or undefined if it is no DNS query. */
export const lookedUpName = ({ flow }: Row): string | undefined => refusedName(flow) ?? flow.dns?.query;

/** Returns the server of a row. That of a lookup is its name, and not the DNS server. */
export const serverText = ({ lead }: ConnectionRow): string => lookedUpName(lead) ?? partyTitle(lead.to);

/** Returns the details of a row's lead, and what else the row has, as in "GET / → 200 · 3 requests · with lookup". */
export function rowDetail({ lead, parts }: ConnectionRow): string {
  const requests = parts.filter(
    ({ flow }) => flow.request !== undefined && flow.request.kind !== 'tls',
  ).length;
  const drops = parts.filter(({ flow }) => flow.type === 'drop').length;
  const hasLookup = lookedUpName(lead) === undefined && parts.some(lookedUpName);
  return [
    detailText(lead.flow),
    requests > 1 && counted(requests, 'request'),
    drops > 1 && counted(drops, 'drop'),
    hasLookup && 'with lookup',
  ]
    .filter(Boolean)
    .join(' · ');
}

const STRICTNESS = { allowed: 0, audited: 10, denied: 20 };

function rank(row: Row): number {
  const { request, direction, destination, dns } = row.flow;
  const strictness = STRICTNESS[row.outcome];
  if (lookedUpName(row) !== undefined) return strictness + (dns?.addresses.length ? 2 : 1);
  if (destination.port === DNS_PORT) return strictness;
  if (request !== undefined) return strictness + (request.kind === 'tls' ? 5 : 6);
  return strictness + (direction === 'ingress' ? 4 : 3);
}

function socketKey({ from, flow: { source, destination, protocol } }: Row): string | undefined {
  if (!source.port) return undefined;
  return `${from.id} ${protocol} ${source.ip} ${source.port} ${destination.ip} ${destination.port}`;
}

const nameKey = ({ from, flow }: Row, name: string, outcome: string): string =>
  `${from.id} ${flow.source.containerName} ${name} ${outcome}`;

const hasRoom = ({ parts }: ConnectionRow, { ms }: Row, withinMs: number): boolean =>
  parts.length > 0 && parts.length < MAX_PARTS && Math.abs(ms - parts.at(-1)!.ms) <= withinMs;

/** Whether a flow continues a row that has the same addresses and ports. */
function continues({ lead, parts }: ConnectionRow, row: Row): boolean {
  const { flow, outcome } = row;
  const name = lookedUpName(row);
  // a resolver may send all its queries from one port
  if (name !== undefined) return (lookedUpName(lead) ?? name) === name;
  if (flow.request !== undefined) {
    if (lead.flow.request === undefined) return true;
    return (
      outcome === lead.outcome && (outcome === 'allowed' || requestText(flow) === requestText(lead.flow))
    );
  }
  // a host decides once on a connection, so another verdict there is a new one, unless it repeats a drop
  const key = socketKey(row);
  const earlier = parts.find(
    (part) =>
      part.flow.type !== 'dns' &&
      part.flow.type !== 'l7' &&
      part.flow.node === flow.node &&
      part.flow.direction === flow.direction &&
      socketKey(part) === key,
  );
  return earlier === undefined || (outcome === 'denied' && earlier.outcome === 'denied');
}

function append(target: ConnectionRow, parts: readonly Row[]): void {
  for (const part of parts) {
    target.parts.push(part);
    if (rank(part) > rank(target.lead)) target.lead = part;
  }
}

export class ConnectionRows {
  #rows: ConnectionRow[] = [];
  readonly #bySocket = new Map<string, ConnectionRow>();
  /** The newest row that has looked up a name or connected to it, by `nameKey`. The addresses of an answer count as names. */
  readonly #byName = new Map<string, ConnectionRow>();

  /** Returns the rows, the newest first. */
  list(): ConnectionRow[] {
    return this.#rows.filter(({ parts }) => parts.length > 0).reverse();
  }

  add(row: Row): void {
    const target = this.#rowOfSocket(row);
    const name = lookedUpName(row);
    if (name !== undefined) this.#joinByAnswer(this.#joinLookup(target, row, name), row);
    else if (target.parts.length === 1) this.#takeLookups(target, row);
  }

  /** Forgets the rows that have started before the flow with this ID. */
  dropBefore(id: number): void {
    this.#rows = this.#rows.filter((row) => row.id >= id);
    for (const index of [this.#bySocket, this.#byName])
      for (const [key, row] of index) if (row.id < id) index.delete(key);
  }

  /** Adds a flow to the row of its addresses and ports, or to a new one, and returns that row. */
  #rowOfSocket(row: Row): ConnectionRow {
    const key = socketKey(row);
    let target = key === undefined ? undefined : this.#bySocket.get(key);
    if (target === undefined || !hasRoom(target, row, PAUSE_MS) || !continues(target, row))
      this.#rows.push((target = { id: row.id, ms: row.ms, lead: row, parts: [] }));
    append(target, [row]);
    if (key !== undefined) keep(this.#bySocket, key, target, MAX_KEYS);
    return target;
  }

  /** Moves a query to the row that has just looked up the same name or connected to it, if there is one. Returns its row. */
  #joinLookup(own: ConnectionRow, row: Row, name: string): ConnectionRow {
    const key = nameKey(row, name, own.lead.outcome);
    const earlier = this.#byName.get(key);
    // the time counts from the start of the row, so that a client that repeats a query gets new rows
    const isRecent = earlier !== undefined && Math.abs(row.ms - earlier.ms) <= LOOKUP_MS;
    if (isRecent && earlier !== own && hasRoom(earlier, row, LOOKUP_MS)) {
      append(earlier, own.parts.splice(0));
      return earlier;
    }
    keep(this.#byName, key, own, MAX_KEYS);
    return own;
  }

  /** Lets a connection find its lookup by address, because a flow to a container or service has no DNS name. */
  #joinByAnswer(own: ConnectionRow, row: Row): void {
    for (const address of row.outcome === 'allowed' ? (row.flow.dns?.addresses ?? []) : [])
      keep(this.#byName, nameKey(row, address, 'allowed'), own, MAX_KEYS);
  }

  /** Moves the allowed lookups of a new connection's server to the connection's row. */
  #takeLookups(own: ConnectionRow, row: Row): void {
    const { dnsNames = [], ip, port } = row.flow.destination;
    for (const name of port === DNS_PORT ? [] : [...dnsNames, ip]) {
      const key = nameKey(row, name, 'allowed');
      const lookup = this.#byName.get(key);
      const isUnused = lookup !== undefined && lookup !== own && lookedUpName(lookup.lead) !== undefined;
      if (isUnused && Math.abs(row.ms - lookup.ms) <= LOOKUP_MS) append(own, lookup.parts.splice(0));
      keep(this.#byName, key, own, MAX_KEYS);
    }
  }
}
