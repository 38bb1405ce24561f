/**
 * Sends the DNS queries of one container to one server. An attacker who forges answers has to guess the port and the ID of
 * a query. So there is only one query per question at a time, and the port changes often.
 */
import { randomInt } from 'node:crypto';
import type { Socket } from 'node:dgram';
import type { Clock } from '../../../base/core/index.ts';
import { failureResponse, HEADER, questionKey, truncate, withId } from './message.ts';
import { type NameRules, orIgnore, reportAndDeliver } from './name-rules.ts';

const IDS = 0x1_0000;
/**
 * The size of the largest answer in a datagram. Larger ones would need fragments, which are lost in many networks (RFC
 * 9715).
 */
const LARGEST = 1400;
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
/** Wrong answers until a port is closed. Some are late or duplicates. */
const MAX_WRONG = 16;

export interface Client {
  query: Buffer;
  rules: NameRules;
  reply: (response: Buffer) => void;
}

export interface UpstreamOptions {
  server: string;
  port: number;
  /** Opens a socket for queries. May throw. */
  open: () => Socket;
  clock: Clock;
}

interface Port {
  socket: ServerSocket;
  openedAt: number;
  wrong: number;
  /** IDs of queries that were sent again: they may have two answers. */
  repeated: Set<number>;
  /** Queries without an answer yet. */
  queries: Set<Query>;
}

interface Query {
  port: Port;
  id: number;
  question: string | undefined;
  startedAt: number;
  /** When it was sent last. */
  sentAt: number;
  /** The client whose message was sent. */
  sender: Client;
  /** All clients with this question. */
  waiting: Client[];
}

export class Upstream {
  readonly #options: UpstreamOptions;
  /** By question, the oldest first. */
  readonly #queries = new Map<string | undefined, Query>();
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
    const waiting = earlier?.waiting ?? [];
    if (waiting.push(client) > MAX_WAITING) waiting.shift();
    if (earlier !== undefined && now < earlier.startedAt + RENEW_MS) {
      this.#repeat(earlier, now);
      return;
    }
    if (earlier !== undefined) this.#end(earlier);
    this.#endOld(now);
    this.#start({ id: randomInt(IDS), question, startedAt: now, sentAt: now, sender: client, waiting });
  }

  close(): void {
    const ports = new Set(Array.from(this.#queries.values(), ({ port }) => port));
    if (this.#port !== undefined) ports.add(this.#port);
    for (const port of ports) this.#close(port);
  }

  #start(unsent: Omit<Query, 'port'>): void {
    const port = this.#nextPort(unsent.startedAt);
    if (port === undefined) return;
    const query = Object.assign(unsent, { port });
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

  /** Returns undefined if no socket can be opened, because the container has ended. */
  #nextPort(now: number): Port | undefined {
    const last = this.#port;
    if (last !== undefined && now < last.openedAt + PORT_MS) return last;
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
   * Answers the queries of a port with a failure, because no server runs at the address. Clients then ask the next one
   * at once.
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
   * Passes a response to the clients that wait for it. Those with another query for the same question, for example with
   * signatures, get an answer of their own.
   */
  #answer({ sender, waiting }: Query, response: Buffer): void {
    const message = response.length > LARGEST ? truncate(response) : response;
    reportAndDeliver(response, sender.rules, () => {
      for (const client of waiting)
        if (client === sender || isEqual(client, sender))
          client.reply(withId(message, client.query.readUInt16BE()));
        else this.send(client);
    });
  }
}

function isLate(response: Buffer, { repeated }: Port): boolean {
  return response.length >= HEADER && repeated.has(response.readUInt16BE());
}

function isEqual(one: Client, other: Client): boolean {
  return one.rules === other.rules && one.query.subarray(2).equals(other.query.subarray(2));
}

export interface ServerSocketOptions {
  /** A new socket. It is closed with this object. */
  socket: Socket;
  server: string;
  port: number;
  onMessage: (message: Buffer) => void;
  /** Called when no server runs at the address. */
  onFailure: () => void;
}

/** A socket that is connected to a DNS server: the kernel drops datagrams of others, and reports that no server runs. */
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
    const { onFailure, socket } = this.#options;
    if (this.#isClosed) return;
    if (this.#unsent !== undefined) this.#unsent.push(message);
    else socket.send(message, (error) => (error ? onFailure() : undefined));
  }

  /** Closes the socket. Idempotent. */
  close(): void {
    if (!this.#isClosed) this.#options.socket.close();
    this.#isClosed = true;
  }
}
