/**
 * Forwards the DNS queries of one container to one DNS server over UDP, in a way that makes answers hard to forge.
 *
 * With a rule such as `weir.egress=example.com`, the container may connect to the addresses in the answers, so a forged
 * answer would open the firewall. An attacker has to guess the source port and the ID of a query, and many equal
 * queries in flight would improve the odds. So there is only one query for each question (name, type and class) at a
 * time, with a random ID. The source port changes every 100 ms, and is closed after 16 wrong answers.
 *
 * For example, if a container sends 100 equal queries for example.com at once, the server gets one. All 100 get its
 * answer, each with its own ID.
 */
import { randomInt } from 'node:crypto';
import type { Clock } from '../../../base/core/index.ts';
import type { Datagrams } from '../../../base/kernel/index.ts';
import { failureResponse, HEADER, questionKey, truncate, withId } from './message.ts';
import { type NameRules, orIgnore, reportAndDeliver } from './name-rules.ts';

const IDS = 0x1_0000;
/**
 * The size of the largest answer in a datagram. Larger ones would need fragments, which are lost in many networks (RFC
 * 9715).
 */
export const LARGEST = 1400;
/** Time for a server to answer. Clients repeat their query earlier. */
export const TIMEOUT_MS = 10_000;
/** Time until a query without an answer is sent again if another client has the same question. */
const REPEAT_MS = 100;
/** Time until a query is sent again from another port. Until then, a slow server can still answer it. */
const RENEW_MS = 3000;
/** The limit of open queries. A further one replaces the oldest. */
const MAX_QUERIES = 1024;
/** Limits the clients that wait for the same answer. */
const MAX_WAITING = 256;
/** Time for which queries are sent from the same port. It limits the sockets: each is closed after its last query. */
const PORT_MS = 100;
/**
 * The number of wrong answers after which a port is closed. A few are normal, because answers can be late or
 * duplicated.
 */
const MAX_WRONG = 16;

/** One query as the container has sent it, with the function that returns its response. */
export interface Client {
  query: Buffer;
  rules: NameRules;
  reply: (response: Buffer) => void;
}

export interface UpstreamOptions {
  server: string;
  port: number;
  /** Opens a socket for queries. May throw. */
  open: () => Datagrams;
  clock: Clock;
}

/** A socket with its own source port, and the queries that were sent from it. */
interface Port {
  socket: ServerSocket;
  openedAt: number;
  /** The number of responses that matched no query. */
  wrong: number;
  /** IDs of queries that were sent again: they may have two answers. */
  repeated: Set<number>;
  /** Queries without an answer yet. */
  queries: Set<Query>;
}

/** A query in flight to the server. It stands for all of the container's queries with the same question. */
interface Query {
  port: Port;
  id: number;
  question: string | undefined;
  startedAt: number;
  /** The time at which the query was last sent. */
  sentAt: number;
  /** The client whose message was sent. */
  sender: Client;
  /** All clients with this question. */
  waiting: Client[];
}

export class Upstream {
  readonly #options: UpstreamOptions;
  /** The open queries by question, the oldest first. */
  #queries = new Map<string | undefined, Query>();
  /** The port for the next query. */
  #port: Port | undefined;

  constructor(options: UpstreamOptions) {
    this.#options = options;
  }

  /** Sends a query, or waits for the answer to an equal one. There may be no response. */
  send(client: Client): void {
    const now = this.#options.clock.now();
    const question = questionKey(client.query);
    const earlier = this.#queries.get(question);
    const waiting = earlier?.waiting ?? [client];
    if (earlier !== undefined && waiting.push(client) > MAX_WAITING) waiting.shift();
    if (earlier !== undefined && now < earlier.startedAt + RENEW_MS) {
      this.#repeat(earlier, now);
      return;
    }
    if (earlier !== undefined) this.#end(earlier);
    this.#endOld(now);
    const port = this.#nextPort(now);
    if (port === undefined) return;
    this.#start({ port, id: randomInt(IDS), question, startedAt: now, sentAt: now, sender: client, waiting });
  }

  close(): void {
    const ports = new Set(Array.from(this.#queries.values(), ({ port }) => port));
    if (this.#port !== undefined) ports.add(this.#port);
    for (const port of ports) this.#close(port);
  }

  #start(query: Query): void {
    const { port } = query;
    this.#queries.set(query.question, query);
    port.queries.add(query);
    port.socket.send(withId(query.sender.query, query.id));
  }

  /** Sends a query again, because the first message or its answer may be lost. */
  #repeat(query: Query, now: number): void {
    if (now < query.sentAt + REPEAT_MS) return;
    query.sentAt = now;
    query.port.repeated.add(query.id);
    query.port.socket.send(withId(query.sender.query, query.id));
  }

  /** Drops the queries that have timed out, and the oldest ones if there is no space for another. */
  #endOld(now: number): void {
    for (const query of this.#queries.values()) {
      if (this.#queries.size < MAX_QUERIES && now < query.startedAt + TIMEOUT_MS) return;
      this.#end(query);
    }
  }

  #end(query: Query): void {
    const { port, question } = query;
    this.#queries.delete(question);
    port.queries.delete(query);
    if (port !== this.#port && port.queries.size === 0) this.#close(port);
  }

  /** Returns the port for a new query, or undefined if no socket can be opened because the container has ended. */
  #nextPort(now: number): Port | undefined {
    const last = this.#port;
    if (last !== undefined && now < last.openedAt + PORT_MS) return last;
    // Copy the map regularly. Once in V8's old generation, it would pull all later entries there, and so cause full
    // collections.
    this.#queries = new Map(this.#queries);
    try {
      this.#port = this.#open(now);
    } catch {
      this.#port = undefined;
    }
    if (last?.queries.size === 0) this.#close(last);
    return this.#port;
  }

  #open(openedAt: number): Port {
    const { open, port: serverPort, server } = this.#options;
    const socket = new ServerSocket({
      socket: open(),
      server,
      port: serverPort,
      onMessage: (response) => orIgnore(() => this.#receive(response, port)),
      onFailure: () => orIgnore(() => this.#fail(port)),
    });
    const port: Port = { socket, openedAt, wrong: 0, repeated: new Set(), queries: new Set() };
    return port;
  }

  /**
   * Answers the queries of a port with SERVFAIL, because no server runs at the address. Clients then try their next
   * server at once.
   */
  #fail(port: Port): void {
    const queries = [...port.queries];
    this.#close(port);
    for (const client of queries.flatMap(({ waiting }) => waiting))
      client.reply(failureResponse(client.query));
  }

  #close(port: Port): void {
    for (const { question } of port.queries) this.#queries.delete(question);
    port.queries.clear();
    if (this.#port === port) this.#port = undefined;
    port.socket.close();
  }

  #receive(response: Buffer, port: Port): void {
    const query = this.#findQuery(response, port);
    if (query !== undefined) {
      this.#end(query);
      this.#answer(query, response);
    } else if (!isLate(response, port) && ++port.wrong >= MAX_WRONG) this.#close(port);
  }

  /** Returns the query that a response answers. Errors may have no question. */
  #findQuery(response: Buffer, port: Port): Query | undefined {
    if (response.length < HEADER) return undefined;
    const id = response.readUInt16BE();
    const question = questionKey(response);
    if (question === undefined) return [...port.queries].find((query) => query.id === id);
    const query = this.#queries.get(question);
    return query?.port === port && query.id === id ? query : undefined;
  }

  /**
   * Passes a response to the clients that wait for it. A client whose query differs although the question is the same,
   * for example by requesting signatures, gets its own query sent instead.
   */
  #answer({ sender, waiting }: Query, response: Buffer): void {
    const message = response.length > LARGEST ? truncate(response) : response;
    reportAndDeliver(response, sender.rules, (refusal) => {
      for (const client of waiting)
        if (client === sender || isEqual(client, sender))
          client.reply(withId(refusal ?? message, client.query.readUInt16BE()));
        else this.send(client);
    });
  }
}

/** Returns whether a response may be the second answer to a repeated query, and so does not count as wrong. */
function isLate(response: Buffer, { repeated }: Port): boolean {
  return response.length >= HEADER && repeated.has(response.readUInt16BE());
}

/** Returns whether two clients have the same rules, and the same query apart from its ID in the first two bytes. */
function isEqual(one: Client, other: Client): boolean {
  return one.rules === other.rules && one.query.subarray(2).equals(other.query.subarray(2));
}

export interface ServerSocketOptions {
  /** A new socket. It is closed with this object. */
  socket: Datagrams;
  server: string;
  port: number;
  onMessage: (message: Buffer) => void;
  /** Called when no server runs at the address. */
  onFailure: () => void;
}

/**
 * A socket that is connected to a DNS server: the kernel drops datagrams of others, and reports that no server runs.
 */
export class ServerSocket {
  readonly #options: ServerSocketOptions;
  /** Messages from before the socket was connected. */
  #unsent: Buffer[] | undefined = [];
  #isClosed = false;

  constructor(options: ServerSocketOptions) {
    this.#options = options;
    const { onFailure, onMessage, port, server, socket } = options;
    socket.on('error', onFailure).on('message', onMessage).connect(port, server);
    socket.once('connect', () => {
      const messages = this.#unsent ?? [];
      this.#unsent = undefined;
      for (const message of messages) this.send(message);
    });
  }

  send(message: Buffer): void {
    if (this.#isClosed) return;
    if (this.#unsent !== undefined) this.#unsent.push(message);
    else this.#options.socket.send(message, this.#onSent);
  }

  readonly #onSent = (error: Error | null): void => {
    if (error) this.#options.onFailure();
  };

  /** Closes the socket. Idempotent. */
  close(): void {
    if (!this.#isClosed) this.#options.socket.close();
    this.#isClosed = true;
  }
}
