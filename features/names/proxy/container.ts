/**
 * The DNS server that the agent runs for one container, over UDP and TCP. It stands in for Docker's DNS server, or
 * listens at the gateway for a container of another runtime. This lets weir enforce egress rules with DNS names, and
 * resolve names that Docker does not know.
 *
 * weir knows the names of services and of containers on other hosts, Docker knows its own containers, and only the
 * upstream servers know external names. So `#route` decides for each query who answers it. A name that the container's
 * rules do not allow is refused here. Among upstream servers, the next one gets the query if the previous one fails or
 * is silent for 2 s.
 *
 * For example, a container has `weir.egress=db,example.com`. Its query for the local container `db` goes to Docker's
 * server, that for example.com to an upstream server, and that for example.org is refused without reaching any server.
 *
 * A container can send queries before weir knows its Docker labels, and so its rules. Those that no rule allows yet are
 * "held" until `resume`.
 */
import type { Socket as DatagramSocket } from 'node:dgram';
import type { Server, Socket } from 'node:net';
import { TCP, UDP } from '../../../base/core/index.ts';
import { type Datagrams, resetIfAborted } from '../../../base/kernel/index.ts';
import { answerQuery, answerWithAll, answerWithName, type Resolve } from './answer.ts';
import { HEADER, isFailure, parseQuestion, refusalResponse } from './message.ts';
import {
  type ClientPort,
  type NameRules,
  orIgnore,
  passes,
  reportAndDeliver,
  UNRESTRICTED,
} from './name-rules.ts';
import { answerItself, handleQuery, preferAllowing } from './query.ts';
import { MessageSplitter, PREFIX, send, withLength } from './stream.ts';
import { Upstreams } from './upstreams.ts';

/** Limits the connections of one container. */
const MAX_CLIENTS = 512;
/** Limits the TCP connections to servers for one container. Up to `MAX_QUEUED` further queries wait. */
const MAX_SERVERS = 64;
const MAX_QUEUED = 4096;
/** Limits the queries that wait for the labels of the container. Older ones get no answer. */
const MAX_HELD = 64;
/** An idle connection is closed after this time, as DNS servers do (RFC 7766). */
const IDLE_MS = 30_000;
/** Time after which the next server gets a query too. Clients wait for five seconds. */
const NEXT_SERVER_MS = 2000;

/** A server that can answer a query, and the rules for its answer. */
export interface Route {
  server: string;
  rules: NameRules;
}

export interface ContainerDnsOptions {
  /** The sockets that receive the container's queries. They are closed with this object. */
  sockets?: { datagrams?: DatagramSocket | undefined; server: Server };
  /** Whether Docker itself resolves a name for the container. */
  isOfDocker?: (name: string) => boolean;
  /** Whether Docker may resolve further names without a dot, as those of a swarm. */
  hasUnknownNames?: () => boolean;
  /** Returns the rules for the names that Docker or weir answers. Undefined if the container denies no name. */
  localRules?: (protocol: number) => NameRules | undefined;
  /** Finds the names that weir answers itself, such as those of services. */
  resolve: Resolve;
  /** Returns the refusal of a query whose name is on a block list, unless `isLocal` says that it names a container. */
  refuseBlocked?: (query: Buffer, client: Client, isLocal: () => boolean) => Buffer | undefined;
  /** Returns what the container gets for a server's response, whose name may be an alias of a blocked one. */
  filterBlocked?: (response: Buffer, client: Client) => Buffer;
  /**
   * Returns the addresses of all containers with a name (its replicas) if other hosts have some of them, null if it
   * does not exist, else undefined.
   */
  replicasOf?: (name: string) => readonly string[] | null | undefined;
  /** Returns the name of the container on another host that a reverse lookup asks for, else undefined. */
  remoteNameAt?: (reverseName: string) => string | undefined;
  /**
   * Whether Docker forwards queries through the container's own interface. Docker then gets all queries except those
   * for replicas, and weir's eBPF programs at that interface answer, restrict and report what Docker forwards.
   */
  isForwardedInside?: () => boolean;
  /** Whether the labels of the container are unknown. Queries that no rule allows wait for `resume` then. */
  isWaiting?: () => boolean;
  /**
   * The address of Docker's DNS server. Without it and without routes, every name that weir does not know gets
   * NXDOMAIN.
   */
  docker?: string;
  /** The port of the servers: 53, except in tests. */
  port: number;
  /**
   * Returns the servers for names that the container's DNS rules allow; none if it has no rules. `protocol` is an IANA
   * number.
   */
  routesOf: (protocol: number) => readonly Route[];
  /**
   * Opens a socket for queries to a server, unless one of the host will do; `connect` opens a connection. Both throw if
   * the container has ended.
   */
  openDatagrams?: (server: string) => Datagrams | undefined;
  connect: (server: string) => Socket;
  /** Called once for each answered query that is not refused, before the container gets the response. */
  onResponse?: (response: Buffer, client: Client) => void;
}

interface Client extends ClientPort {
  protocol: typeof TCP | typeof UDP;
}

/** The error with which a connection to a server is destroyed, so that the query goes to the next server. */
const NO_ANSWER = new Error('the server has not answered');

export class ContainerDns {
  readonly #options: ContainerDnsOptions;
  /** Connections of the container, with the number of queries that wait for a server. */
  readonly #clients = new Map<Socket, number>();
  /** Connections to servers. */
  readonly #servers = new Set<Socket>();
  /** The functions that send the queries which wait for a free connection to a server. */
  readonly #queuedForServer: (() => void)[] = [];
  /** The functions that handle the queries which wait for the labels of the container. */
  readonly #held: (() => void)[] = [];
  readonly #upstreams: Upstreams;
  #isClosed = false;

  constructor(options: ContainerDnsOptions) {
    this.#options = options;
    const { openDatagrams, port, sockets } = options;
    this.#upstreams = new Upstreams({ port, open: (server) => openDatagrams?.(server) });
    if (sockets === undefined) return;
    const { datagrams, server } = sockets;
    datagrams?.on('message', (query, client) => this.receive(query, client));
    server.on('connection', (socket) => this.accept(socket)).maxConnections = MAX_CLIENTS;
    // An error means that one connection was not accepted, for example for lack of descriptors.
    server.on('error', () => {});
  }

  /** Ends all connections. Docker's DNS server gets the next queries. */
  close(): void {
    const { sockets } = this.#options;
    this.#isClosed = true;
    sockets?.datagrams?.close();
    sockets?.server.close();
    this.#upstreams.close();
    for (const socket of [...this.#clients.keys(), ...this.#servers]) socket.destroy();
  }

  /** Handles the queries that have waited for the labels of the container, if these are known now. */
  resume(): void {
    if (this.#options.isWaiting?.() !== true) for (const handle of this.#held.splice(0)) orIgnore(handle);
  }

  #hold(handle: () => void): void {
    if (this.#held.push(handle) > MAX_HELD) this.#held.shift();
  }

  /** Handles a query for the UDP socket of this object. */
  receive(query: Buffer, { address, port }: { address: string; port: number }): void {
    const { datagrams } = this.#options.sockets ?? {};
    const reply = (response: Buffer): void => datagrams?.send(response, port, address, () => {});
    if (port !== 0) orIgnore(() => this.handleDatagram(query, port, reply));
  }

  /** Handles a query from a port of the container. */
  handleDatagram(query: Buffer, port: number, reply: (response: Buffer) => void): void {
    if (query.length < HEADER) return;
    const client: Client = { port, protocol: UDP };
    const result = this.#route(query, client);
    let isAnswered = false;
    // A slow server may still answer after the next one has. Only the first answer is reported.
    const pass = (response: Buffer): void => {
      if (!isAnswered) this.#reportForwarded(response, client);
      isAnswered = true;
      reply(this.#filter(response, client));
    };
    if (result === undefined) this.#hold(() => this.handleDatagram(query, port, reply));
    else if (Buffer.isBuffer(result)) reply(result);
    else this.#forwardDatagram(query, result, pass);
  }

  /** Sends a query to the first server, and to the next one if that does not answer or cannot, as Docker does. */
  #forwardDatagram(
    query: Buffer,
    [route, ...others]: readonly Route[],
    reply: (response: Buffer) => void,
  ): void {
    if (route === undefined || this.#isClosed) return;
    const hasNext = others.length > 0;
    let isNextAsked = false;
    const next = (): void => {
      clearTimeout(timer);
      if (!isNextAsked) this.#forwardDatagram(query, others, reply);
      isNextAsked = true;
    };
    const timer = hasNext ? setTimeout(next, NEXT_SERVER_MS).unref() : undefined;
    const onResponse = (response: Buffer): void => {
      if (hasNext && isFailure(response)) {
        next();
        return;
      }
      clearTimeout(timer);
      reply(response);
    };
    // This object serves only one container, so its queries need no client address to keep them apart.
    this.#upstreams.send(query, { ...route, client: '', reply: onResponse });
  }

  /**
   * Decides who answers a query. Returns the response if weir answers or refuses it, or else the servers to try, in
   * order. Returns undefined if the query must be held until the container's labels are known.
   */
  #route(query: Buffer, client: Client): Buffer | readonly Route[] | undefined {
    const { docker, resolve, routesOf } = this.#options;
    const toDocker = docker === undefined ? undefined : [{ server: docker, rules: UNRESTRICTED }];
    const { name, end } = parseQuestion(query) ?? { name: '', end: HEADER };
    const onResponse = (response: Buffer): void => this.#options.onResponse?.(response, client);
    if (this.#mustWait(name, client)) return undefined;
    if (this.#isDeniedLocal(query, name, client)) return refusalResponse(query, end, 'nameError');
    const ofReplicas = this.#answerReplicas(query, name, client);
    if (ofReplicas !== undefined) {
      onResponse(ofReplicas);
      return ofReplicas;
    }
    const blocked = this.#refuseBlocked(query, name, client);
    if (blocked !== undefined) return blocked;
    if (toDocker !== undefined && this.#isForDocker(name)) return toDocker;
    const routes = (): readonly Route[] => {
      const all = routesOf(client.protocol);
      // Without any route, the query is not refused, and goes to Docker below.
      const mayFallBackToDocker = toDocker !== undefined && this.#mayBeOfDocker(name);
      return mayFallBackToDocker ? all.filter(({ rules }) => rules.isAllowed(name)) : all;
    };
    const result = handleQuery(query, { client, resolve, onResponse, routes });
    if (Buffer.isBuffer(result) || result.length > 0) return result;
    return toDocker ?? refusalResponse(query, end, 'nameError');
  }

  /**
   * Returns whether a name goes to Docker even if no rule allows it: a name without a dot, if Docker may know names
   * that weir does not. If Docker does not know it either, the host's server and the root servers see it.
   */
  #mayBeOfDocker(name: string): boolean {
    return /^[^.]+$/.test(name) && this.#options.hasUnknownNames?.() === true;
  }

  /** Whether Docker or weir would answer a name that the container's `weir.egress-deny` refuses. */
  #isDeniedLocal(query: Buffer, name: string, client: Client): boolean {
    const { isOfDocker, localRules, replicasOf, resolve } = this.#options;
    const rules = localRules?.(client.protocol);
    if (rules === undefined) return false;
    const isLocal = isOfDocker?.(name) || replicasOf?.(name) || answerQuery(query, resolve);
    return isLocal !== undefined && rules.refusesLocal?.(name, client) === true;
  }

  #refuseBlocked(query: Buffer, name: string, client: Client): Buffer | undefined {
    const { isOfDocker, refuseBlocked, resolve } = this.#options;
    const isLocal = (): boolean => isOfDocker?.(name) === true || answerQuery(query, resolve) !== undefined;
    return refuseBlocked?.(query, client, isLocal);
  }

  #filter(response: Buffer, client: Client): Buffer {
    return this.#options.filterBlocked?.(response, client) ?? response;
  }

  #isForDocker(name: string): boolean {
    return this.#options.isForwardedInside?.() === true || this.#options.isOfDocker?.(name) === true;
  }

  #answerReplicas(query: Buffer, name: string, client: Client): Buffer | undefined {
    const remoteName = this.#options.remoteNameAt?.(name);
    if (remoteName !== undefined) return answerWithName(query, remoteName);
    const addresses = this.#options.replicasOf?.(name);
    if (addresses === null) return answerQuery(query, () => null);
    return addresses && answerWithAll(query, addresses, client.protocol === UDP);
  }

  #reportForwarded(response: Buffer, client: Client): void {
    if (this.#options.isForwardedInside?.() !== true) this.#options.onResponse?.(response, client);
  }

  /**
   * Returns whether a query must wait for the container's labels. Until they are known, a query that no rule allows
   * does not even go to Docker, because Docker forwards what it does not know.
   */
  #mustWait(name: string, client: ClientPort): boolean {
    if (this.#options.isWaiting?.() !== true) return false;
    const [route] = preferAllowing(this.#options.routesOf(client.protocol), name);
    return route === undefined || !passes(name, route.rules, client);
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

  /** Answers, holds or queues one query that has arrived over TCP. `message` begins with its length. */
  #handleMessage(message: Buffer, client: Socket): void {
    const query = message.subarray(PREFIX);
    const result = query.length < HEADER ? query : this.#route(query, connectedClient(client));
    if (result === undefined) {
      this.#countPending(client, 1);
      this.#hold(() => {
        if (!client.destroyed) this.#handleMessage(message, client);
        this.#countPending(client, -1);
      });
    } else if (Buffer.isBuffer(result)) send(client, withLength(result), client);
    else if (this.#queuedForServer.length < MAX_QUEUED) {
      this.#countPending(client, 1);
      this.#queuedForServer.push(() => this.#forward(message, client, result));
      this.#forwardWaiting();
    } else client.destroy();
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
    const deliver = (response: Buffer): void => {
      this.#reportForwarded(response, connectedClient(client));
      send(client, withLength(this.#filter(response, connectedClient(client))), client);
      this.#countPending(client, -1);
    };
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

function connectedClient(socket: Socket): Client {
  return { port: socket.remotePort ?? 0, protocol: TCP };
}
