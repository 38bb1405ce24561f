/**
 * The interface between the code that forwards the DNS queries of containers (this folder) and the policy
 * (resolver/client-rules.ts), with helpers that call it.
 *
 * With a rule such as `weir.egress=example.com`, a container may resolve only that name, and connect only to the
 * addresses in the answers. So the forwarding code checks each query with `passes`, and hands each response to `reportAndDeliver`
 * before the container gets it. One `NameRules` object has the rules of one container for one DNS server.
 */
import type { TCP, UDP } from '../../../base/core/index.ts';
import {
  failureResponse,
  readAnswer,
  isSuccess,
  parseQuestion,
  refusalResponse,
  type Target,
} from './message.ts';

export interface NameRules {
  /** Whether the container may resolve a name. */
  isAllowed(name: string): boolean;
  /** Whether a query for this name and type that is not allowed gets a temporary error. Default: no. */
  isTemporary?(name: string, type: number): boolean;
  /**
   * Called with the addresses of a name before the container gets them. Returns a promise if they cannot be used yet, which
   * never rejects. If it resolves to false, the query fails.
   */
  onAnswer(name: string, addresses: string[], ttlSeconds: number): Promise<boolean> | undefined;
  /** Whether the container must not get these addresses. Called after `onAnswer`, and reports the denial itself. */
  withholds?(name: string, addresses: string[]): boolean;
  /** Whether a denial refuses the name of a container or a service, which no server is asked for. Reports the denial. */
  refusesLocal?(name: string, client: ClientPort): boolean;
  /**
   * Returns undefined if the DNS server answers for a name, as usual. For a name that is reached through a company's
   * HTTP proxy, weir chooses the addresses itself. The promise resolves to them, or to undefined if the query fails.
   */
  ownAddresses?(name: string): Promise<readonly string[] | undefined> | undefined;
  /** Called with the names for which a name is an alias, before the container gets them. */
  onAlias?(name: string, targets: Target[]): void;
  /** Called with the name of a query that is not allowed. */
  onDenied?(name: string, client: ClientPort): void;
  /** Called with the name of a query that is sent to the server. */
  onForwarded?(name: string, client: ClientPort, type: number): void;
  /** Whether the container is in audit mode: queries that are not allowed are reported, but still forwarded. */
  isAudited?(): boolean;
  /** The server to query instead of the container's, if the host no longer uses that one. */
  movedTo?: string | undefined;
  /** Returns the search domains of the container, in lower case. */
  searchDomains?(): readonly string[];
}

/** The rules of a container that may resolve every name, and whose answers allow nothing. */
export const UNRESTRICTED: NameRules = { isAllowed: () => true, onAnswer: () => undefined };

/** The client's end of a connection to a DNS server. */
export interface ClientPort {
  port: number;
  /** The IANA number of the protocol. */
  protocol: number;
}

export interface DnsClient extends ClientPort {
  protocol: typeof TCP | typeof UDP;
}

/** A server that can answer a query, and the rules for its answer. */
export interface Route {
  server: string;
  rules: NameRules;
}

/** The client, the server and the protocol of a query. */
export interface QueryEnds {
  client: { address: string; port: number };
  server: { address: string; port: number };
  protocol: typeof TCP | typeof UDP;
}

/** Returns a function that completes the ends of a query from the address `client` to a server. */
export function endsBetween(
  client: string,
  server: QueryEnds['server'],
): (from: { port: number; protocol: QueryEnds['protocol'] }) => QueryEnds {
  return ({ port, protocol }) => ({ client: { address: client, port }, server, protocol });
}

/** Returns whether a query may be forwarded: it is allowed, or audit mode is on. Reports one that is not allowed. */
export function passes(name: string, rules: NameRules, client: ClientPort): boolean {
  if (rules.isAllowed(name)) return true;
  rules.onDenied?.(name, client);
  return rules.isAudited?.() === true;
}

/**
 * Passes the addresses and aliases in a response to `rules`, which allows them, and calls `deliver` as soon as they can be
 * used. It gets the refusal that takes the response's place, if there is one. An invalid response allows nothing.
 */
export function reportAndDeliver(
  response: Buffer,
  rules: NameRules,
  deliver: (refusal?: Buffer) => void,
): void {
  const question = parseQuestion(response);
  if (question === undefined || !isSuccess(response)) return deliver();
  const { name, end } = question;
  const { addresses, targets, ttl } = readAnswer(response, question);
  if (targets.length > 0) rules.onAlias?.(name, targets);
  if (addresses.length === 0) return deliver();
  const pending = rules.onAnswer(name, addresses, ttl);
  if (rules.withholds?.(name, addresses) === true)
    return deliver(refusalResponse(response.subarray(0, end), end, 'nameError'));
  if (pending === undefined) return deliver();
  void pending.then((isUsable) => orIgnore(() => deliver(isUsable ? undefined : failureResponse(response))));
}

/** Calls `handle` at once, or when `prepared` has resolved. */
export function whenPrepared(prepared: Promise<unknown> | undefined, handle: () => void): void {
  if (prepared === undefined) handle();
  else void prepared.then(() => orIgnore(handle));
}

/** Handles a query. If an exception occurs, which would otherwise end the process, the client gets no answer. */
export function orIgnore(handle: () => void): void {
  try {
    handle();
  } catch {
    // The client will repeat its query.
  }
}
