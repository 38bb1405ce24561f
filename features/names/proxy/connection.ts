/**
 * Serves one TCP connection that a container has opened to port 53 of some server, and that weir has redirected to its
 * DNS proxy (proxy.ts accepts it). Queries for the names of weir's services and containers are answered here, and all
 * others are forwarded to that server. Port 53 may also carry another protocol, so the first bytes decide: if they are
 * no DNS query, everything is forwarded unchanged in both directions.
 *
 * A container is "restricted" if it has DNS rules: egress rules with DNS names, such as `weir.egress=example.com`. It
 * may send only queries that these allow, and no other protocol. The addresses in each answer are allowed before the
 * container gets it.
 */
import type { Socket } from 'node:net';
import { TCP } from '../../../base/core/index.ts';
import { isQueryStart, QUERY_START, type Resolve } from './answer.ts';
import { type NameRules, reportAndDeliver, UNRESTRICTED } from './name-rules.ts';
import { answerItself, handleQuery } from './query.ts';
import { MessageSplitter, PREFIX, reset, send, withLength } from './stream.ts';

/**
 * A client that sends no complete query for this time may wait for the server to send first, or use another protocol.
 */
const SILENCE_MS = 200;
/** An idle client without a connection to the server is disconnected after this time, as DNS servers do (RFC 7766). */
const IDLE_MS = 30_000;
const KEEP_ALIVE_MS = 30_000;

export interface ConnectionOptions {
  client: Socket;
  resolve: Resolve;
  /** Returns the refusal of a query whose name is on a block list, else undefined. */
  refuseBlocked?: (query: Buffer) => Buffer | undefined;
  /** Returns what the client gets for a server's response, whose name may be an alias of a blocked one. */
  filterBlocked?: (response: Buffer) => Buffer;
  /** Whether domains are blocked. A query must then not pass as another protocol. */
  isFiltered?: boolean;
  /**
   * Returns the container's DNS rules, if it has any. The container may then send nothing but queries that they allow.
   */
  rulesOf: () => NameRules | undefined;
  /** Opens the connection to the server for a container with or without DNS rules. May throw, or return undefined. */
  connect: (isRestricted: boolean) => Socket | undefined;
  /** Called with each response, except refusals, before the container gets it. */
  onResponse?: (response: Buffer) => void;
}

/** Serves the client until both ends have closed the connection. */
export function serveConnection(options: ConnectionOptions): void {
  new Connection(options).start();
}

class Connection {
  readonly #options: ConnectionOptions;
  /** Whether the container had DNS rules when it connected. */
  readonly #isRestricted: boolean;
  readonly #queries = new MessageSplitter();
  readonly #responses = new MessageSplitter();
  #silence: NodeJS.Timeout | undefined;
  #protocol: 'unknown' | 'DNS' | 'other' = 'unknown';
  /** Data of the client that arrived before the protocol was known. */
  #firstBytes = Buffer.alloc(0);
  #server: Socket | undefined;
  #hasServerEnded = false;
  /** The number of answers that the client still has to get from weir, and not straight from the server. */
  #pendingAnswers = 0;

  constructor(options: ConnectionOptions) {
    this.#options = options;
    this.#isRestricted = options.rulesOf() !== undefined;
  }

  /**
   * The current rules. Undefined if the container had none when it connected: the connection to the server then starts
   * in its own namespace, where it could forge answers.
   */
  get #rules(): NameRules | undefined {
    return this.#isRestricted ? this.#options.rulesOf() : undefined;
  }

  start(): void {
    const { client } = this.#options;
    this.#silence = setTimeout(() => this.#endSilence(), SILENCE_MS).unref();
    client
      .on('data', (bytes: Buffer) => this.#orReset(() => this.#fromClient(bytes)))
      .on('end', () => this.#endClient())
      .on('error', () => reset(this.#server))
      .on('close', () => {
        clearTimeout(this.#silence);
        this.#server?.destroy();
      })
      .setKeepAlive(true, KEEP_ALIVE_MS)
      .setTimeout(IDLE_MS, () => {
        if (this.#server === undefined) client.destroy();
      });
  }

  /** Resets the connection if a message causes an exception, which would otherwise end the process. */
  #orReset(work: () => void): void {
    try {
      work();
    } catch {
      reset(this.#options.client);
    }
  }

  #fromClient(bytes: Buffer): void {
    // With DNS rules, the server is reached from another namespace. So after such a change, the client has to connect
    // again.
    if ((this.#options.rulesOf() !== undefined) !== this.#isRestricted) {
      reset(this.#options.client);
      return;
    }
    if (this.#protocol === 'unknown') {
      this.#firstBytes = Buffer.concat([this.#firstBytes, bytes]);
      this.#silence?.refresh();
      if (this.#firstBytes.length >= QUERY_START)
        this.#setProtocol(isQueryStart(this.#firstBytes) ? 'DNS' : 'other');
      return;
    }
    if (this.#protocol === 'DNS') for (const query of this.#queries.add(bytes)) this.#query(query);
    else if (this.#completesBlockedQuery(bytes)) reset(this.#options.client);
    else this.#forward(bytes);
  }

  /** A DNS server reads a stream as messages whatever its first bytes are, so a later message could still be a query. */
  #completesBlockedQuery(bytes: Buffer): boolean {
    const { isFiltered, refuseBlocked } = this.#options;
    const isBlocked = (message: Buffer): boolean => refuseBlocked?.(message.subarray(PREFIX)) !== undefined;
    return isFiltered === true && this.#queries.add(bytes).some(isBlocked);
  }

  #setProtocol(protocol: 'DNS' | 'other'): void {
    clearTimeout(this.#silence);
    if (protocol === 'other' && this.#isRestricted) {
      reset(this.#options.client);
      return;
    }
    this.#protocol = protocol;
    if (this.#firstBytes.length > 0) this.#fromClient(this.#firstBytes);
  }

  /** Answers, refuses or forwards one query. `message` begins with its length. */
  #query(message: Buffer): void {
    const { client, resolve, onResponse, refuseBlocked } = this.#options;
    const [query, rules] = [message.subarray(PREFIX), this.#rules];
    const result = handleQuery(query, {
      client: { port: client.remotePort ?? 0, protocol: TCP },
      resolve,
      onResponse,
      refuseBlocked,
      routes: () => (rules === undefined ? [] : [{ rules }]),
    });
    if (Buffer.isBuffer(result)) send(client, withLength(result), client);
    else if (rules && answerItself(query, rules, false, (response) => this.#deliver(response)))
      this.#pendingAnswers++;
    else this.#forward(message);
  }

  /** Reports and sends one of the pending answers. `source` pauses while the client does not read. */
  #deliver(response: Buffer, source = this.#options.client): void {
    const { client, filterBlocked, onResponse } = this.#options;
    onResponse?.(response);
    send(client, withLength(filterBlocked?.(response) ?? response), source);
    if (--this.#pendingAnswers > 0) return;
    if (client.readableEnded) this.#endClient();
    if (this.#hasServerEnded) client.end();
  }

  /** Gives up waiting for a query. If the client has sent nothing, it connects, so that the server can send first. */
  #endSilence(): void {
    if (this.#isRestricted) return; // Only DNS is allowed, in which the client sends first.
    if (this.#firstBytes.length > 0 && this.#options.isFiltered !== true) this.#setProtocol('other');
    else this.#connect();
  }

  /** Passes on the end of the client's data, once weir has sent all answers of its own. */
  #endClient(): void {
    if (this.#pendingAnswers > 0) return;
    if (this.#protocol === 'unknown') this.#setProtocol('other');
    if (this.#server === undefined) this.#options.client.end();
    else this.#server.end();
  }

  #endServer(): void {
    this.#hasServerEnded = true;
    if (this.#pendingAnswers === 0) this.#options.client.end();
  }

  #forward(bytes: Buffer): void {
    const server = this.#connect();
    if (server !== undefined) send(server, bytes, this.#options.client);
  }

  /** Returns the connection to the server. If it cannot be opened, resets that of the client and returns undefined. */
  #connect(): Socket | undefined {
    if (this.#server !== undefined || this.#options.client.destroyed) return this.#server;
    const { client } = this.#options;
    this.#server = this.#open();
    if (this.#server === undefined) reset(client);
    return this.#server
      ?.on('data', (bytes: Buffer) => this.#orReset(() => this.#fromServer(bytes)))
      .on('end', () => this.#endServer())
      .on('error', () => reset(client))
      .on('close', () => this.#endServer())
      .setKeepAlive(true, KEEP_ALIVE_MS);
  }

  #open(): Socket | undefined {
    try {
      return this.#options.connect(this.#isRestricted);
    } catch {
      return undefined; // There is no route, or the container has ended.
    }
  }

  /** Forwards only complete responses of the server, because this process sends its own responses between them. */
  #fromServer(bytes: Buffer): void {
    const { client } = this.#options;
    if (this.#protocol === 'unknown') this.#setProtocol('other');
    if (this.#protocol !== 'DNS') return send(client, bytes, this.#server ?? client);
    for (const message of this.#responses.add(bytes)) {
      const response = message.subarray(PREFIX);
      this.#pendingAnswers++;
      reportAndDeliver(response, this.#rules ?? UNRESTRICTED, (refusal) =>
        this.#deliver(refusal ?? response, this.#server),
      );
    }
  }
}
