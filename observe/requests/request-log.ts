/**
 * Records the HTTP and Kafka requests that weir's L7 proxy has passed on, so that `weir policy suggest` can write rules
 * that allow them, such as `GET /users/[0-9]+`.
 *
 * A "group" has the requests of one client to one port of a server, as patterns of paths or as Kafka topics
 * (seen-requests.ts). A group has up to two "sides": the same connection as the client's egress rules would name it,
 * and as the server's ingress rules would. The log is in memory and has a limit. The history saves it across restarts.
 *
 * A proxy may report tens of thousands of requests a second, so requests of the same "kind" within a short interval are
 * added only once. Requests are of one kind if they differ only in numbers and in the query, as `GET /users/1` and `GET
 * /users/2` do.
 */
import { Listeners, TCP } from '../../base/core/index.ts';
import { isEndpointIdentity } from '../../base/identity/index.ts';
import { isOutside, pathProblem } from '../../policy/index.ts';
import type { Direction, HttpRequest, KafkaRequest } from '../../policy/index.ts';
import type { ConnectionEnds, SeenConnection, WithNames } from '../seen-connection.ts';
import type { RequestEvent } from '../event.ts';
import { type Pair, type SavedPaths, SeenHttp, SeenKafka } from './seen-requests.ts';

/** The ends of a connection, as the client or the server has them in its rules. */
export type Side = ConnectionEnds & { direction: Direction };

export interface RequestLogOptions {
  /**
   * Returns the connection as the client's rules and as the server's would name it, for each of the two that is a
   * container.
   */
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
  /** The last request whose kind was computed. */
  last?: HttpRequest | KafkaRequest;
}

/** The most patterns and topics in all groups. Beyond it, the group that has been idle the longest is removed. */
const CAPACITY = 10_000;
/** Repeated requests within this interval are skipped. It is short, because an address can pass to another container. */
const INTERVAL_MS = 200;
/** The most kinds of requests between two addresses in one interval. Further ones are skipped. */
const MAX_KINDS = 200;

/** Requests that differ only in numbers and in the query are of one kind. */
function requestKind(request: HttpRequest | KafkaRequest): string {
  if (request.kind === 'kafka') return `${request.apiKey} ${request.topics.join()}`;
  const { method, path } = request;
  const query = path.indexOf('?');
  return `${method} ${(query < 0 ? path : path.slice(0, query + 1)).replace(/\/\d+(?=[/?]|$)/g, '/0')}`;
}

function isRepeated(request: HttpRequest | KafkaRequest, last: Recent['last']): boolean {
  return (
    request.kind === 'http' &&
    last?.kind === 'http' &&
    request.path === last.path &&
    request.method === last.method
  );
}

/** Returns the SNI, or the HTTP host of an external server. External servers share addresses, so these distinguish them. */
function requestServerName({ serverName, request, destinationIdentity }: RequestEvent): string | undefined {
  return serverName ?? (request.kind === 'http' && isOutside(destinationIdentity) ? request.host : undefined);
}

/**
 * Whether a request that has passed here may still have been denied. If the server is a container of another host, that
 * host's proxy applies the server's rules, and this host sees only the response. So a request without a status, or with
 * one of 400 or more, is stored as `isUnconfirmed`. With gRPC and Kafka a denial is always possible, because their
 * denials do not show in an HTTP status.
 */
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

/** Whether a request was passed on to the server. An allowed request has a `reason` only if it has not reached it. */
function hasPassed({ verdict, reason }: RequestEvent): boolean {
  return verdict === 'audited' || (verdict === 'allowed' && reason === undefined);
}

function hasSameEnds(a: RequestEvent, b: RequestEvent): boolean {
  return (
    a.source === b.source &&
    a.sourceIdentity === b.sourceIdentity &&
    a.destination === b.destination &&
    a.destinationPort === b.destinationPort &&
    requestServerName(a) === requestServerName(b) &&
    mayBeDenied(a) === mayBeDenied(b)
  );
}

/** Whether a rule on methods and paths can allow a request. One that is not valid HTTP has no method. */
function isAllowable({ method, path }: HttpRequest): boolean {
  return method !== '' && pathProblem(path) === undefined;
}

export class RequestLog {
  /**
   * The `lastSeen` of the last group that was removed for lack of room, or 0. Requests up to that time may be missing.
   */
  evictedUntil = 0;
  /** Called when a request was recorded or removed. */
  readonly onChange = new Listeners();
  readonly #options: RequestLogOptions;
  /** The groups, ordered by their last request, oldest first. */
  readonly #groups = new Map<string, Group>();
  readonly #recent = new Map<string, Recent>();
  /** The entry of `#recent` that the last request used, if it is still there. */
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
    const recent = this.#findRecent(event, now);
    const { group, kinds, last } = recent;
    if (group === undefined || kinds.size >= MAX_KINDS || isRepeated(request, last)) return;
    recent.last = request;
    // The size is unchanged if this kind was already added in this interval.
    if (kinds.size === kinds.add(requestKind(request)).size) return;
    const { seen } = group;
    const before = seen.size;
    if (request.kind === 'kafka' && seen instanceof SeenKafka) seen.add(request, now);
    if (request.kind === 'http' && seen instanceof SeenHttp && isAllowable(request)) seen.add(request, now);
    this.#grow(seen.size - before);
  }

  /** Returns the groups for the history's file. `withNames` replaces external addresses by their DNS names. */
  saved(withNames: WithNames): SavedRequests[] {
    return [...this.#groups.values()].map(({ seen, ...group }) => {
      const { port, serverName, lastSeen } = group;
      const portAndTime = { protocol: TCP, port, lastSeen, ...(serverName !== undefined && { serverName }) };
      const sides = group.sides.flatMap((side) =>
        withNames({ ...side, ...portAndTime }).map(({ peer, address }): Side => {
          const { resolved: _resolved, ...rest } = side;
          if (address === undefined) return rest;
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

  /**
   * Returns the connections with requests since a time, and the rules that allow these requests. A side whose rules
   * already allow every request to its HTTP host (`allowsHost`) is returned without such rules.
   */
  since(time: number): SeenConnection[] {
    return [...this.#groups.values()].flatMap(({ sides, port, serverName, lastSeen, seen }) => {
      const requests = seen instanceof SeenHttp ? { http: seen.since(time) } : { kafka: seen.since(time) };
      const hasRequests = (requests.http ?? requests.kafka).length > 0;
      const portAndTime = { protocol: TCP, port, lastSeen, ...(serverName !== undefined && { serverName }) };
      return sides.flatMap((side): SeenConnection[] => {
        if (side.allowsHost) return lastSeen >= time ? [{ ...side, ...portAndTime }] : [];
        return hasRequests ? [{ ...side, ...portAndTime, requests }] : [];
      });
    });
  }

  #findRecent(event: RequestEvent, now: number): Recent {
    const interval = Math.floor(now / INTERVAL_MS);
    if (interval !== this.#interval) this.#forgetRecent();
    this.#interval = interval;
    if (this.#last !== undefined && hasSameEnds(this.#last.first, event)) return this.#last;
    const client = isOutside(event.sourceIdentity) ? event.sourceIdentity : event.source;
    const key = `${client} ${event.destination} ${event.destinationPort} ${requestServerName(event)} ${mayBeDenied(event)}`;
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

  /** Finds or creates a group, makes it the newest one, and returns it. */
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
    this.onChange.emit();
  }

  /** Adds to the size, and removes the groups that have been idle the longest while it exceeds the capacity. */
  #grow(count: number): void {
    this.#size += count;
    this.onChange.emit();
    while (this.#size > CAPACITY) {
      const [oldest = ''] = this.#groups.keys();
      this.evictedUntil = this.#groups.get(oldest)!.lastSeen;
      this.#remove(oldest);
      this.#forgetRecent();
    }
  }
}
