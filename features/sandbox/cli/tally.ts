/** Counts what the flows of one container have reached and what was denied, in bounded memory. */
import type { api } from '../../../base/core/index.ts';
import { type Denial, describeDenial, destinationName, describeRequest } from './denial.ts';
import { Lookups } from './lookups.ts';

export interface Reached {
  name: string;
  port?: number;
  protocol: string;
  connections: number;
  /** Only those that weir can see: plain HTTP, and intercepted TLS. */
  requests: number;
  /** Names of the secrets that weir has put into requests. */
  secrets: string[];
}

export interface Counted extends Denial {
  count: number;
  /** The presets that would allow it too, such as `@pypi`. */
  presets?: string[];
}

export interface Totals {
  reached: Reached[];
  denied: Counted[];
  /** Allowed requests that the proxy could not deliver. */
  failed: Counted[];
  /** Number of flows for which the lists had no room. */
  omitted: number;
}

/** @limit flows | entries of each list in the report of `weir run` | Further ones are only counted. */
const MAX_ENTRIES = 500;
/** So that a flood of one kind, or of paths of one site, leaves room for the others. */
const MAX_IN_GROUP = 100;
const MAX_CONNECTIONS = 4_096;
/** A resolver asks for A and AAAA, and repeats both at once. */
const SAME_LOOKUP_MS = 1_000;
const DNS_PORT = 53;
const UNTRUSTED = 'the client does not trust';
/** The proxy cannot tell a client that rejects its certificate from one that needs no request. No rule has denied it. */
export const NO_REQUEST = 'closed without a request';

type Site = Pick<Reached, 'name' | 'port' | 'protocol'>;

function flowSite(flow: api.Flow): Site {
  const { port } = flow.destination;
  return {
    name: destinationName(flow),
    ...(port !== undefined && { port }),
    protocol: flow.protocol.toLowerCase(),
  };
}

function socketPair({ protocol, source, destination }: api.Flow): string {
  return `${protocol} ${source.port} ${destination.ip} ${destination.port}`;
}

export class Tally {
  readonly #reached = new Map<string, Reached>();
  readonly #denied = new Map<string, Counted>();
  readonly #failed = new Map<string, Counted>();
  readonly #groups = new Map<string, number>();
  /** Allowed connections that are not counted yet: the proxy may still name their site, or deny them. */
  readonly #open = new Map<string, Site | 'denied'>();
  /** When lookups and dropped connections were last counted. */
  readonly #countedAt = new Map<string, number>();
  readonly #lookups = new Lookups();
  #omitted = 0;
  /** Whether a connection was allowed, about which the proxy may report more. */
  hasConnected = false;

  /** Returns the flow with only the names that this container has looked up. */
  add(seen: api.Flow): api.Flow {
    this.#lookups.add(seen);
    const flow = this.#lookups.withOwnNames(seen);
    const denial = describeDenial(flow);
    if (denial !== undefined) this.#deny(flow, denial);
    else if (flow.type === 'l7') this.#addRequest(flow);
    else if (flow.type === 'policy-verdict' && flow.destination.port !== DNS_PORT) this.#addConnection(flow);
    return flow;
  }

  /** More flows may follow, so it counts the open connections only in its result. */
  totals(): Totals {
    const entries = structuredClone(this.#reached);
    let omitted = this.#omitted;
    for (const site of this.#open.values()) {
      const entry = site === 'denied' ? undefined : entryIn(entries, site);
      if (entry !== undefined) entry.connections++;
      else if (site !== 'denied') omitted++;
    }
    const reached = [...entries.values()];
    const denied = [...this.#denied.values()]
      .filter(({ kind, name }) => kind !== 'dns' || !this.#lookups.isVariant(name))
      .map((denial) => {
        const isUsed = reached.some(({ name, requests }) => name === denial.name && requests > 0);
        if (denial.reason?.startsWith(UNTRUSTED) !== true) return denial;
        const cause = isUsed
          ? ": a spare connection, or a client that does not trust weir's CA"
          : `. If ${denial.reason}`;
        return { ...denial, reason: NO_REQUEST + cause };
      });
    return { reached, denied, failed: [...this.#failed.values()], omitted };
  }

  #addConnection(flow: api.Flow): void {
    const sockets = socketPair(flow);
    this.hasConnected = true;
    this.#settle(sockets);
    this.#open.set(sockets, flowSite(flow));
    if (this.#open.size > MAX_CONNECTIONS) this.#settle(this.#open.keys().next().value!);
  }

  #settle(sockets: string): void {
    const site = this.#open.get(sockets);
    this.#open.delete(sockets);
    const entry = site === undefined || site === 'denied' ? undefined : this.#findEntry(site);
    if (entry !== undefined) entry.connections++;
  }

  #addRequest(flow: api.Flow): void {
    const { request, reason } = flow;
    const http = request?.kind === 'http' ? request : undefined;
    if (flow.verdict === 'allowed' && reason !== 'L7') return this.#addFailure(flow);
    const entry = this.#findEntry(flowSite(flow));
    if (entry === undefined) return;
    if (this.#open.delete(socketPair(flow))) entry.connections++;
    if (request?.kind !== 'tls') entry.requests++;
    entry.secrets = [...new Set([...entry.secrets, ...(http?.secrets ?? [])])];
  }

  #addFailure(flow: api.Flow): void {
    const { kind, name, port = 0 } = describeRequest(flow);
    this.#refuseConnection(flow);
    this.#count(this.#failed, {
      kind: kind === 'tls' ? 'connection' : kind,
      name,
      port,
      reason: flow.reason,
    });
  }

  #refuseConnection(flow: api.Flow): void {
    if (this.#open.has(socketPair(flow))) this.#open.set(socketPair(flow), 'denied');
  }

  #deny(flow: api.Flow, denial: Denial): void {
    if (flow.type === 'l7') this.#refuseConnection(flow);
    else if (this.#isRepeated(flow)) return;
    this.#count(this.#denied, denial);
  }

  /** Whether a drop belongs to a lookup or a connection that is counted already. */
  #isRepeated(flow: api.Flow): boolean {
    const key = flow.dnsName ?? socketPair(flow);
    const [now, last] = [Date.parse(flow.time), this.#countedAt.get(key)];
    if (last !== undefined && (flow.dnsName === undefined || now - last < SAME_LOOKUP_MS)) return true;
    if (this.#countedAt.set(key, now).size > MAX_CONNECTIONS)
      this.#countedAt.delete(this.#countedAt.keys().next().value!);
    return false;
  }

  #count(list: Map<string, Counted>, denial: Denial): void {
    const key = JSON.stringify(denial);
    const known = list.get(key);
    if (known !== undefined) return void known.count++;
    const group = denial.kind === 'request' ? `request ${denial.name}` : denial.kind;
    const size = this.#groups.get(group) ?? 0;
    if (list.size >= MAX_ENTRIES || size >= MAX_IN_GROUP) return void this.#omitted++;
    this.#groups.set(group, size + 1);
    list.set(key, { ...denial, count: 1 });
  }

  #findEntry(site: Site): Reached | undefined {
    return entryIn(this.#reached, site) ?? void this.#omitted++;
  }
}

/** Adds a site that is new. Returns undefined if the list is full. */
function entryIn(entries: Map<string, Reached>, site: Site): Reached | undefined {
  const key = JSON.stringify(site);
  if (!entries.has(key) && entries.size < MAX_ENTRIES)
    entries.set(key, { ...site, connections: 0, requests: 0, secrets: [] });
  return entries.get(key);
}
