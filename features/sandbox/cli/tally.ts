/**
 * Builds the lists in the report of `weir run` and `weir report`: what one container has reached, what was denied, and
 * what has failed. It counts flows. The lists have limits, because the container is not trusted and could cause any
 * number of flows.
 *
 * One connection can have several flows. The eBPF datapath reports it first, and weir's L7 proxy reports its requests
 * or its denial later. For example, a connection to port 443 may be allowed, and its TLS server name then denied; that
 * server must not appear as reached. So an allowed connection stays "open", which here means not yet counted, until the
 * proxy's flow arrives or the totals are read.
 *
 * A `Site` is a destination: a name with a port and a protocol.
 */
// past the index: loading the index would delay `weir run`
import { REASON_PASSED, REASON_UNTRUSTED } from '../../../base/core/drop-reasons.ts';
import type { api } from '../../../base/core/index.ts';
import {
  type Denial,
  describeDenial,
  destinationName,
  describeRequest,
  isOtherProtocol,
  missingKey,
} from './denial.ts';
import { Lookups } from './lookups.ts';

export interface Reached {
  name: string;
  port?: number;
  protocol: string;
  connections: number;
  /** The number of requests that weir could see: in plain HTTP, and in intercepted TLS. */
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
  /** Allowed connections and requests that their server has not answered. */
  failed: Counted[];
  /** Allowed connections on which the proxy has got no request, so that it has not contacted the server. */
  unused: Counted[];
  /** Number of flows for which the lists had no room. */
  omitted: number;
}

/**
 * @limit flows | entries in each list (such as reached or denied) of the report of `weir run` and `weir report` |
 * Further flows are counted but not listed, and the report says that it is incomplete.
 */
const MAX_ENTRIES = 500;
/**
 * The limit for one kind of denial, or for the requests to one server, so that a flood of these leaves space for the
 * others.
 */
const MAX_IN_GROUP = 100;
const MAX_CONNECTIONS = 4_096;
/** Queries for one name within this time count as one lookup. A resolver queries A and AAAA, and repeats both at once. */
const SAME_LOOKUP_MS = 1_000;
const DNS_PORT = 53;
const UNAUTHORIZED = 401;
const NO_ANSWER = 'the server has refused the connection, or has not answered';
const NO_REQUEST = 'a spare connection or a check of the port, which has reached only the proxy';
/** The limit of source addresses. A container has an address of each family on each of its networks. */
const MAX_SOURCES = 16;

type Site = Pick<Reached, 'name' | 'port' | 'protocol'>;

/** An allowed connection about which no request has been reported. */
interface Open {
  site: Site;
  isProxied: boolean;
}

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
  readonly #unused = new Map<string, Counted>();
  readonly #sources = new Set<string>();
  /** The number of entries in each group, for `MAX_IN_GROUP`. */
  readonly #groups = new Map<string, number>();
  /** Allowed connections that are not counted yet, because the proxy may still report their server name, or deny them. */
  readonly #open = new Map<string, Open | 'denied'>();
  /** When lookups and dropped connections were last counted. */
  readonly #countedAt = new Map<string, number>();
  readonly #lookups = new Lookups();
  #omitted = 0;

  /** Counts a flow. Returns it with only the names that this container has looked up. */
  add(seen: api.Flow): api.Flow {
    const flow = this.#lookups.add(seen);
    const denial = describeDenial(flow);
    if (denial !== undefined) this.#deny(flow, denial);
    else if (flow.type === 'l7') this.#addRequest(flow);
    else if (flow.type === 'policy-verdict' && flow.destination.port !== DNS_PORT) this.#addConnection(flow);
    return flow;
  }

  /** The addresses from which the container has connected. */
  get sources(): string[] {
    return [...this.#sources];
  }

  /**
   * Returns the totals so far. Open connections are counted only in the result, because more flows may follow.
   * `unanswered` are the connections that have failed.
   */
  totals(unanswered: readonly api.Unanswered[] = []): Totals {
    const [entries, failed] = [structuredClone(this.#reached), structuredClone(this.#failed)];
    const spare = structuredClone(this.#unused);
    const unansweredSockets = new Set(
      unanswered.map(({ sourcePort, ip, port }) => `TCP ${sourcePort} ${ip} ${port}`),
    );
    let omitted = this.#omitted;
    for (const [sockets, open] of this.#open) {
      if (open === 'denied') continue;
      const fits = unansweredSockets.has(sockets)
        ? countIn(failed, open.site, NO_ANSWER)
        : countConnection(open, entries, spare);
      if (!fits) omitted++;
    }
    const reached = [...entries.values()];
    const denied = [...this.#denied.values()].filter((denial) => !this.#lookups.isVariant(denial));
    const unused = Array.from(spare.values(), (each) => explainUnused(each, reached));
    return { reached, denied, failed: [...failed.values()], unused, omitted };
  }

  #addConnection(flow: api.Flow): void {
    const sockets = socketPair(flow);
    if (this.#sources.size < MAX_SOURCES) this.#sources.add(flow.source.ip);
    this.#countWithoutRequest(sockets);
    this.#open.set(sockets, { site: flowSite(flow), isProxied: flow.proxied === true });
    if (this.#open.size > MAX_CONNECTIONS) this.#countWithoutRequest(this.#open.keys().next().value!);
  }

  /** Counts an open connection as one without a request, and stops waiting for further flows about it. */
  #countWithoutRequest(sockets: string): void {
    const open = this.#open.get(sockets);
    this.#open.delete(sockets);
    if (open === undefined || open === 'denied') return;
    if (!countConnection(open, this.#reached, this.#unused)) this.#omitted++;
  }

  #addRequest(flow: api.Flow): void {
    const { request, reason } = flow;
    const http = request?.kind === 'http' ? request : undefined;
    // An allowed request with another reason than "passed" did not get through to its server, and counts as failed.
    if (flow.verdict === 'allowed' && reason !== REASON_PASSED && !isOtherProtocol(flow))
      return this.#addFailure(flow);
    this.#noteMissingKey(flow);
    const entry = this.#findEntry(flowSite(flow));
    if (entry === undefined) return;
    if (this.#open.delete(socketPair(flow))) entry.connections++;
    if (request?.kind !== 'tls') entry.requests++;
    entry.secrets = [...new Set([...entry.secrets, ...(http?.secrets ?? [])])];
  }

  #noteMissingKey(flow: api.Flow): void {
    if (flow.request?.kind !== 'http' || flow.request.status !== UNAUTHORIZED) return;
    const { name, port = 0 } = flowSite(flow);
    const reason = missingKey(name, flow);
    if (reason !== undefined) this.#count(this.#failed, { kind: 'connection', name, port, reason });
  }

  #addFailure(flow: api.Flow): void {
    const { kind, name, port = 0 } = describeRequest(flow);
    this.#markNotReached(flow);
    this.#count(this.#failed, {
      kind: kind === 'tls' ? 'connection' : kind,
      name,
      port,
      reason: flow.reason,
    });
  }

  /** Marks an open connection, so that it is not also counted as reached. */
  #markNotReached(flow: api.Flow): void {
    if (this.#open.has(socketPair(flow))) this.#open.set(socketPair(flow), 'denied');
  }

  #deny(flow: api.Flow, denial: Denial): void {
    if (flow.type === 'l7') this.#markNotReached(flow);
    else if (this.#isRepeated(flow)) return;
    // The proxy cannot tell a client that rejects its certificate from one that sends no request. No rule has denied it.
    this.#count(denial.reason?.startsWith(REASON_UNTRUSTED) ? this.#unused : this.#denied, denial);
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
    const kind = denial.kind === 'request' ? `request ${denial.name}` : denial.kind;
    const group = `${kind} ${denial.isExpected === true}`;
    const size = this.#groups.get(group) ?? 0;
    if (list.size >= MAX_ENTRIES || size >= MAX_IN_GROUP) return void this.#omitted++;
    this.#groups.set(group, size + 1);
    list.set(key, { ...denial, count: 1 });
  }

  #findEntry(site: Site): Reached | undefined {
    return entryIn(this.#reached, site) ?? void this.#omitted++;
  }
}

/** Returns the entry for a destination, and adds it if it is new. Returns undefined if the list is full. */
function entryIn(entries: Map<string, Reached>, site: Site): Reached | undefined {
  const key = JSON.stringify(site);
  if (!entries.has(key) && entries.size < MAX_ENTRIES)
    entries.set(key, { ...site, connections: 0, requests: 0, secrets: [] });
  return entries.get(key);
}

/** Counts a connection without a request. Returns false if its list is full. */
function countConnection(
  { site, isProxied }: Open,
  reached: Map<string, Reached>,
  unused: Map<string, Counted>,
): boolean {
  if (isProxied) return countIn(unused, site, NO_REQUEST);
  const entry = entryIn(reached, site);
  if (entry !== undefined) entry.connections++;
  return entry !== undefined;
}

/** Counts a connection that has not reached its server. Returns false if the list is full. */
function countIn(list: Map<string, Counted>, site: Site, reason: string): boolean {
  const connection: Denial = { kind: 'connection', ...site, reason };
  const key = JSON.stringify(connection);
  if (!list.has(key) && list.size >= MAX_ENTRIES) return false;
  list.set(key, { ...connection, count: (list.get(key)?.count ?? 0) + 1 });
  return true;
}

/** Rewords the reason for a TLS connection without a request, depending on whether other requests to that name worked. */
function explainUnused(unused: Counted, reached: readonly Reached[]): Counted {
  if (unused.kind === 'connection') return unused;
  const isUsed = reached.some(({ name, requests }) => name === unused.name && requests > 0);
  const reason = isUsed
    ? "a spare connection, or a client that does not trust weir's CA"
    : `a spare connection, unless ${unused.reason}`;
  return { ...unused, reason };
}
