/**
 * An edge of the map in `weir ui`: the traffic from one party to another with one outcome (allowed, denied or audited),
 * on all ports. A party is a box of the map: a service, a container, a host or an external server (party.ts).
 *
 * An edge combines three sources. Its numbers come from the history, the totals that the agents keep for each port. Its
 * flows explain the verdict. Open connections keep it on the map while it is idle.
 */
import type { api } from '../../base/core/index.ts';
import { type AllowedSince, requestKey } from './allowed-since.ts';
import {
  byNumber,
  DNS_PORT,
  type Outcome,
  flowOutcome,
  flowPortText,
  portText,
  requestText,
} from './flow-text.ts';
import { keep } from './keep.ts';
import type { Party } from './party.ts';
import { atLeast, connectionTrouble, sumTotals, type Totals, troubleText } from './totals.ts';

/** The number of flows that an edge keeps for its table, and of decisions that it keeps for their explanation. */
const MAX_ROWS = 20;
const MAX_CASES = 12;

/** An outcome, or `lifted` for a denial that has been allowed since (allowed-since.ts). */
export type Standing = Outcome | 'lifted';

export interface Link {
  from: Party;
  to: Party;
  /** The verdict in the page's three classes: allowed, denied or audited. */
  outcome: Outcome;
}

/** A flow as a row of a table. `ms` is its time, in milliseconds since the epoch. */
export interface Row extends Link {
  id: number;
  ms: number;
  flow: api.Flow;
}

export interface Summary {
  ports: string[];
  lastMs: number;
  /** The totals of the chosen period. */
  totals: Totals;
  /** The totals of the last minute. */
  recent: Totals;
  /** A short text if too much fails on one of its ports, such as "refused". */
  trouble: string | undefined;
  /** Whether `trouble` is about requests, and not about connections. */
  isTroubleOfRequests: boolean;
}

/** Returns the text for an edge's port, as `flowPortText` does for a flow. */
export function portOfEdge({ port, protocol, flows = [] }: api.Edge): string {
  if (port === DNS_PORT && flows.some((flow) => flowPortText(flow) === 'DNS')) return 'DNS';
  return port === undefined ? protocol || 'other' : portText(port, protocol);
}

const edgeKey = ({ port, protocol }: api.Edge): string => `${port} ${protocol}`;

/** Returns the key of a "case": flows with the same key have the same explanation, so only the newest is shown. */
function flowCase(flow: api.Flow): string {
  const request =
    flowOutcome(flow) === 'allowed'
      ? ''
      : `${flow.reasonCode} ${requestText(flow)} ${JSON.stringify(requestKey(flow))}`;
  return `${flowPortText(flow)} ${flow.direction} ${request}`;
}

/**
 * A "part" in this class is an edge as the history reports it (`api.Edge`), which is for one port.
 */
export class Edge {
  readonly id: string;
  readonly from: Party;
  readonly to: Party;
  readonly outcome: Outcome;
  /** The newest flows, the oldest first. */
  rows: Row[] = [];
  /** The ports of its open connections, which may be idle for longer than the chosen period. */
  readonly openPorts = new Set<string>();
  readonly #cases = new Map<string, api.Flow>();
  readonly #totals = new Map<string, api.Edge>();
  readonly #recent = new Map<string, api.Edge>();
  readonly #allowedSince: AllowedSince;
  #summary: Summary | undefined;
  #sortedCases: Map<string, api.Flow> | undefined;

  constructor(id: string, { from, to, outcome }: Link, allowedSince: AllowedSince) {
    this.#allowedSince = allowedSince;
    this.id = id;
    this.from = from;
    this.to = to;
    this.outcome = outcome;
  }

  get isOpen(): boolean {
    return this.openPorts.size > 0;
  }

  /** Whether the history of the chosen period has this edge. */
  get hasTotals(): boolean {
    return this.#totals.size > 0;
  }

  get isEmpty(): boolean {
    return !this.hasTotals && !this.isOpen && this.rows.length === 0;
  }

  get summary(): Summary {
    return (this.#summary ??= this.#summarize());
  }

  /** Its outcome, or `lifted` if all its denials are known, and each has been allowed since. */
  get standing(): Standing {
    // the cases have only the newest of the outside clients
    if (this.outcome === 'allowed' || this.from.kind === 'outside') return this.outcome;
    const flows = [...this.cases.values()];
    const isLifted =
      flows.length > 0 &&
      flows.length < MAX_CASES &&
      flows.every((flow) => this.#allowedSince.proof(flow)) &&
      this.summary.ports.every((port) => flows.some((flow) => flowPortText(flow) === port));
    return isLifted ? 'lifted' : this.outcome;
  }

  /** The history's edges of the chosen period, one for each port. */
  get parts(): api.Edge[] {
    return [...this.#totals.values()];
  }

  /** The newest flow for each decision: port, direction and, if it was not allowed, reason and request. */
  get cases(): Map<string, api.Flow> {
    return (this.#sortedCases ??= this.#sortCases());
  }

  #sortCases(): Map<string, api.Flow> {
    const samples = [...this.#totals.values(), ...this.#recent.values()].flatMap(({ flows = [] }) => flows);
    const found = new Map<string, api.Flow>();
    for (const flow of [...samples, ...this.#cases.values()].sort((a, b) => (a.time < b.time ? -1 : 1)))
      keep(found, flowCase(flow), flow, MAX_CASES);
    return new Map([...found].sort(([a], [b]) => byNumber(a, b)));
  }

  addRow(row: Row): void {
    if (this.rows.push(row) > MAX_ROWS) this.rows.shift();
    keep(this.#cases, flowCase(row.flow), row.flow, MAX_CASES);
    this.#changed();
  }

  addOpen(port: string): void {
    this.openPorts.add(port);
    this.#changed();
  }

  addTotals(part: api.Edge): void {
    this.#totals.set(edgeKey(part), part);
    this.#changed();
  }

  /** Adds a history edge of the last minute. It also raises the totals, which are read less often. */
  addRecent(part: api.Edge): void {
    this.#recent.set(edgeKey(part), part);
    this.addTotals(atLeast(this.#totals.get(edgeKey(part)), part));
  }

  forget(what: 'flows' | 'open' | 'totals' | 'recent'): void {
    const kept = { flows: this.#cases, open: this.openPorts, totals: this.#totals, recent: this.#recent }[
      what
    ];
    if (kept.size > 0) this.#changed();
    kept.clear();
    if (what === 'flows') this.rows = [];
  }

  #changed(): void {
    this.#summary = undefined;
    this.#sortedCases = undefined;
  }

  #summarize(): Summary {
    const [parts, recent] = [this.parts, [...this.#recent.values()]];
    const ports = [
      ...parts.map(portOfEdge),
      ...[...this.#cases.values()].map(flowPortText),
      ...this.openPorts,
    ];
    const times = [...parts.map(({ lastSeen }) => Date.parse(lastSeen)), ...this.rows.map(({ ms }) => ms)];
    const failing = this.outcome === 'denied' ? [] : [...recent, ...parts].filter(troubleText);
    return {
      // failing ports come first, because a label shows only the first port
      ports: [...new Set([...failing.map(portOfEdge), ...ports.sort(byNumber)])],
      lastMs: times.reduce((a, b) => Math.max(a, b), 0),
      totals: sumTotals(parts),
      recent: sumTotals(recent),
      trouble: failing[0] && troubleText(failing[0]),
      isTroubleOfRequests: failing[0] !== undefined && connectionTrouble(failing[0]) === undefined,
    };
  }
}
