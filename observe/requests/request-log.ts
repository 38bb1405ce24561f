/** Records the requests that have passed, by client and port, so that rules can be suggested for them. */
import { isEndpointIdentity } from '../../base/identity/index.ts';
import { isOutside, pathProblem } from '../../policy/index.ts';
import type { Direction, HttpRequest, KafkaRequest } from '../../policy/index.ts';
import type { ConnectionEnds, SeenConnection, WithNames } from '../seen-connection.ts';
import type { RequestEvent } from '../event.ts';
import { type Pair, type SavedPaths, SeenHttp, SeenKafka } from './seen-requests.ts';

/** The ends of a connection, as the client or the server has them in its rules. */
export type Side = ConnectionEnds & { direction: Direction };

export interface RequestLogOptions {
  /** Returns the sides that are containers. */
  describeRequest: (event: RequestEvent) => Side[];
  now: () => number;
}

interface Group {
  sides: Side[];
  port: number;
  serverName: string | undefined;
  lastSeen: number;
  seen: SeenHttp | SeenKafka;
}

export type SavedRequests = Omit<Group, 'seen'> & ({ http: SavedPaths } | { kafka: Pair[] });

/** What two addresses have sent in the current interval. */
interface Recent {
  first: RequestEvent;
  group: Group | undefined;
  kinds: Set<string>;
}

/** Of patterns and topics together. Beyond it, the group that has been silent the longest is removed. */
const CAPACITY = 10_000;
/** Repeated requests are skipped within this interval. Later, their address may belong to another container. */
const INTERVAL_MS = 200;
/** Different requests per interval between two addresses. Further ones are skipped. */
const MAX_KINDS = 200;
const TCP = 6;

/** Requests that differ only in numbers and in the query are of one kind. */
function requestKind(request: HttpRequest | KafkaRequest): string {
  if (request.kind === 'kafka') return `${request.apiKey} ${request.topics.join()}`;
  const { method, path } = request;
  const query = path.indexOf('?');
  return `${method} ${(query < 0 ? path : path.slice(0, query + 1)).replace(/\/\d+(?=[/?]|$)/g, '/0')}`;
}

/** Sites outside share addresses. */
function requestSite({ serverName, request, destinationIdentity }: RequestEvent): string | undefined {
  return serverName ?? (request.kind === 'http' && isOutside(destinationIdentity) ? request.host : undefined);
}

/** Whether the answer may be a denial by the rules of a server on another host. gRPC and Kafka have it in the body. */
function mayBeDenied({
  destinationEndpoint,
  destinationIdentity,
  request,
  protocol,
  status,
}: RequestEvent): boolean {
  if (destinationEndpoint !== 0 || !isEndpointIdentity(destinationIdentity)) return false;
  return request.kind !== 'http' || protocol === 'gRPC' || status === undefined || status >= 400;
}

/** An allowed request has a reason if it has not reached the server. */
function hasPassed({ verdict, reason }: RequestEvent): boolean {
  return verdict === 'audited' || (verdict === 'allowed' && reason === undefined);
}

function hasSameEnds(a: RequestEvent, b: RequestEvent): boolean {
  return (
    a.source === b.source &&
    a.sourceIdentity === b.sourceIdentity &&
    a.destination === b.destination &&
    a.destinationPort === b.destinationPort &&
    requestSite(a) === requestSite(b) &&
    mayBeDenied(a) === mayBeDenied(b)
  );
}

/** Whether a rule on methods and paths can allow a request. One that is not valid HTTP has no method. */
function isAllowable({ method, path }: HttpRequest): boolean {
  return method !== '' && pathProblem(path) === undefined;
}

export class RequestLog {
  /** Time of the last request that was removed for lack of room. */
  evictedUntil = 0;
  /** Grows with each change. */
  changes = 0;
  readonly #options: RequestLogOptions;
  /** Sorted by the last request, oldest first. */
  readonly #groups = new Map<string, Group>();
  readonly #recent = new Map<string, Recent>();
  /** That of the last request, if it is still in `#recent`. */
  #last: Recent | undefined;
  #interval = 0;
  #size = 0;

  constructor(options: RequestLogOptions) {
    this.#options = options;
  }

  get size(): number {
    return this.#size;
  }

  add(event: RequestEvent): void {
    const { request } = event;
    if (!hasPassed(event) || request.kind === 'tls') return;
    const now = this.#options.now();
    const { group, kinds } = this.#findRecent(event, now);
    if (group === undefined || kinds.size >= MAX_KINDS || kinds.size === kinds.add(requestKind(request)).size)
      return;
    const { seen } = group;
    const before = seen.size;
    if (request.kind === 'kafka' && seen instanceof SeenKafka) seen.add(request, now);
    if (request.kind === 'http' && seen instanceof SeenHttp && isAllowable(request)) seen.add(request, now);
    this.#grow(seen.size - before);
  }

  saved(withNames: WithNames): SavedRequests[] {
    return [...this.#groups.values()].map(({ seen, ...group }) => {
      const { port, serverName, lastSeen } = group;
      const common = { protocol: TCP, port, lastSeen, ...(serverName !== undefined && { serverName }) };
      const sides = group.sides.flatMap((side) =>
        withNames({ ...side, ...common }).map(({ peer, address }): Side => {
          const { resolved: _resolved, ...rest } = side;
          if (address === undefined) return rest;
          delete rest.isUnnamed;
          return { ...rest, peer, address };
        }),
      );
      return {
        ...group,
        sides,
        ...(seen instanceof SeenHttp ? { http: seen.saved() } : { kafka: seen.saved() }),
      };
    });
  }

  restore(groups: readonly SavedRequests[]): void {
    for (const saved of groups) {
      const { seen } = this.#touch(saved, 'http' in saved ? SeenHttp : SeenKafka);
      const before = seen.size;
      if ('http' in saved && seen instanceof SeenHttp) seen.restore(saved.http);
      if ('kafka' in saved && seen instanceof SeenKafka) seen.restore(saved.kafka);
      this.#grow(seen.size - before);
    }
  }

  /** Forgets the clients that have sent nothing since a time. */
  expire(before: number): void {
    for (const [key, { lastSeen }] of this.#groups) {
      if (lastSeen >= before) return;
      this.#remove(key);
      this.#forgetRecent();
    }
  }

  /** Returns the connections with requests since a time, and the rules that allow these. */
  since(time: number): SeenConnection[] {
    return [...this.#groups.values()].flatMap(({ sides, port, serverName, lastSeen, seen }) => {
      const requests = seen instanceof SeenHttp ? { http: seen.since(time) } : { kafka: seen.since(time) };
      const hasRequests = (requests.http ?? requests.kafka).length > 0;
      const common = { protocol: TCP, port, lastSeen, ...(serverName !== undefined && { serverName }) };
      return sides.flatMap((side): SeenConnection[] => {
        if (side.allowsHost) return lastSeen >= time ? [{ ...side, ...common }] : [];
        return hasRequests ? [{ ...side, ...common, requests }] : [];
      });
    });
  }

  #findRecent(event: RequestEvent, now: number): Recent {
    const interval = Math.floor(now / INTERVAL_MS);
    if (interval !== this.#interval) this.#forgetRecent();
    this.#interval = interval;
    if (this.#last !== undefined && hasSameEnds(this.#last.first, event)) return this.#last;
    const client = isOutside(event.sourceIdentity) ? event.sourceIdentity : event.source;
    const key = `${client} ${event.destination} ${event.destinationPort} ${requestSite(event)} ${mayBeDenied(event)}`;
    let recent = this.#recent.get(key);
    if (recent === undefined)
      this.#recent.set(
        key,
        (recent = { first: event, group: this.#findGroup(event, now), kinds: new Set() }),
      );
    return (this.#last = recent);
  }

  #forgetRecent(): void {
    this.#recent.clear();
    this.#last = undefined;
  }

  #findGroup(event: RequestEvent, lastSeen: number): Group | undefined {
    const sides = this.#options
      .describeRequest(event)
      .map((side): Side => (mayBeDenied(event) ? { ...side, isUnconfirmed: true } : side));
    if (sides.length === 0) return undefined;
    const { destinationPort: port, request, serverName } = event;
    return this.#touch({ sides, port, serverName, lastSeen }, request.kind === 'http' ? SeenHttp : SeenKafka);
  }

  /** Returns the group, which is now the newest one. */
  #touch({ sides, port, serverName, lastSeen }: Omit<Group, 'seen'>, Seen: new () => Group['seen']): Group {
    const key = JSON.stringify([sides, port, serverName]);
    const known = this.#groups.get(key);
    const group =
      known?.seen instanceof Seen ? known : { sides, port, serverName, lastSeen, seen: new Seen() };
    this.#remove(key);
    this.#groups.set(key, Object.assign(group, { lastSeen }));
    this.#size += group.seen.size + 1;
    return group;
  }

  #remove(key: string): void {
    const group = this.#groups.get(key);
    if (group !== undefined) this.#size -= group.seen.size + 1;
    this.#groups.delete(key);
    this.changes++;
  }

  #grow(count: number): void {
    this.#size += count;
    this.changes++;
    while (this.#size > CAPACITY) {
      const [oldest = ''] = this.#groups.keys();
      this.evictedUntil = this.#groups.get(oldest)!.lastSeen;
      this.#remove(oldest);
      this.#forgetRecent();
    }
  }
}
