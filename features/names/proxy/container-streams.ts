/** Serves the TCP connections of one container. container.ts decides who answers each query. */
import type { Socket } from 'node:net';
import { TCP } from '../../../base/core/index.ts';
import { resetIfAborted } from '../../../base/kernel/index.ts';
import { HEADER, isFailure } from './message.ts';
import { type DnsClient, reportAndDeliver, type Route } from './name-rules.ts';
import { answerItself } from './query.ts';
import { MessageSplitter, PREFIX, send, withLength } from './stream.ts';

/** Limits the connections of one container. */
export const MAX_CLIENTS = 512;
/** Limits the TCP connections to servers for one container. Up to `MAX_QUEUED` further queries wait. */
const MAX_SERVERS = 64;
const MAX_QUEUED = 4096;
/** An idle connection is closed after this time, as DNS servers do (RFC 7766). */
const IDLE_MS = 30_000;
/** Time after which the next server gets a query too. Clients wait for five seconds. */
export const NEXT_SERVER_MS = 2000;
/** The error with which a connection to a server is destroyed, so that the query goes to the next server. */
const NO_ANSWER = new Error('the server has not answered');

export type UseRoute = (result: Buffer | readonly Route[]) => void;

interface Options {
  /** Calls `use`, now or later, with the response to a query or with the servers to try, unless the client is gone by then. */
  route: (query: Buffer, client: DnsClient, use: UseRoute, isGone: () => boolean) => void;
  /** Reports a server's response, and returns what the container gets for it. */
  pass: (response: Buffer, client: DnsClient) => Buffer;
  /** Throws if the container has ended. */
  connect: (server: string) => Socket;
}

export class ContainerStreams {
  readonly #options: Options;
  /** Connections of the container, with the number of queries that wait for an answer. */
  readonly #clients = new Map<Socket, number>();
  /** Connections to servers. */
  readonly #servers = new Set<Socket>();
  /** The functions that send the queries which wait for a free connection to a server. */
  readonly #queuedForServer: (() => void)[] = [];

  constructor(options: Options) {
    this.#options = options;
  }

  close(): void {
    for (const socket of [...this.#clients.keys(), ...this.#servers]) socket.destroy();
  }

  /** Serves a connection of the container. */
  accept(client: Socket): void {
    const queries = new MessageSplitter();
    this.#clients.set(client, 0);
    resetIfAborted(client);
    client
      .on('error', () => {})
      .on('close', () => this.#clients.delete(client))
      .on('end', () => this.#countPending(client, 0))
      .setTimeout(IDLE_MS, () => client.destroy())
      .on('data', (bytes: Buffer) => {
        try {
          for (const message of queries.add(bytes)) this.#handleMessage(message, client);
        } catch {
          client.destroy();
        }
      });
  }

  /** Answers or queues one query. `message` begins with its length. */
  #handleMessage(message: Buffer, client: Socket): void {
    const query = message.subarray(PREFIX);
    if (query.length < HEADER) return send(client, message, client);
    this.#countPending(client, 1);
    const use: UseRoute = (result) => {
      if (Buffer.isBuffer(result)) return this.#reply(client, result);
      if (this.#queuedForServer.length >= MAX_QUEUED) return void client.destroy();
      this.#queuedForServer.push(() => this.#forward(message, client, result));
      this.#forwardWaiting();
    };
    this.#options.route(query, connectedClient(client), use, () => client.destroyed);
  }

  #reply(client: Socket, response: Buffer): void {
    send(client, withLength(response), client);
    this.#countPending(client, -1);
  }

  #forwardWaiting(): void {
    while (this.#servers.size < MAX_SERVERS && this.#queuedForServer.length > 0)
      this.#queuedForServer.shift()?.();
  }

  /**
   * Changes the number of a client's pending queries. When none is left and the client has stopped sending, it is
   * disconnected.
   */
  #countPending(client: Socket, change: number): void {
    const before = this.#clients.get(client);
    if (before === undefined) return; // The client has disconnected.
    this.#clients.set(client, before + change);
    if (before + change === 0 && client.readableEnded) client.end();
  }

  /** Forwards a query over TCP. Each query gets its own connection, because the next one may be for another server. */
  #forward(message: Buffer, client: Socket, [route, ...others]: readonly Route[]): void {
    const deliver = (response: Buffer): void =>
      this.#reply(client, this.#options.pass(response, connectedClient(client)));
    if (route !== undefined && answerItself(message.subarray(PREFIX), route.rules, false, deliver)) return;
    const upstream =
      route === undefined || client.destroyed
        ? undefined
        : this.#connect(route.rules.movedTo ?? route.server);
    if (route === undefined || upstream === undefined) {
      client.destroy();
      return;
    }
    const responses = new MessageSplitter();
    this.#servers.add(upstream);
    upstream
      .on('error', () => this.#forward(message, client, others))
      .on('end', () => upstream.destroy(NO_ANSWER))
      .on('close', () => {
        this.#servers.delete(upstream);
        this.#forwardWaiting();
      })
      .setTimeout(others.length > 0 ? NEXT_SERVER_MS : IDLE_MS, () => upstream.destroy(NO_ANSWER))
      .on('data', (bytes: Buffer) => {
        const [response] = responses.add(bytes);
        if (response === undefined) return;
        const isUsable = others.length === 0 || !isFailure(response.subarray(PREFIX));
        upstream.destroy(isUsable ? undefined : NO_ANSWER);
        if (!isUsable) return;
        const answer = response.subarray(PREFIX);
        reportAndDeliver(answer, route.rules, (refusal) => deliver(refusal ?? answer));
      })
      .write(message);
  }

  #connect(server: string): Socket | undefined {
    try {
      return this.#options.connect(server);
    } catch {
      return undefined; // The container has ended.
    }
  }
}

function connectedClient(socket: Socket): DnsClient {
  return { port: socket.remotePort ?? 0, protocol: TCP };
}
