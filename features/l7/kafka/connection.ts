/**
 * Relays one connection between a Kafka client and a broker in weir's Kafka proxy, so that only the requests that the
 * rules allow reach the broker. Each request is reported with its verdict, as a "record".
 *
 * Two loops run side by side. One reads each request, and asks plan.ts for its "plan": whether to forward it, or to
 * answer it with an error. The other passes the broker's responses on, and rewrites those for which the plan says so.
 * Kafka answers in the order of the requests, so the proxy's own answers wait for earlier responses. A "frame" is one
 * message with its size in the first four bytes.
 *
 * An example of a rewrite: a Metadata request names an allowed and a denied topic. The broker is asked only for the
 * first, and the proxy adds an error for the second to the response.
 */
import type { RequestRecord, Slot, SocketAddress } from '../engine.ts';
import { Malformed } from './decode.ts';
import { Signal, SMALL_BYTES } from './peer.ts';
import type { Peer } from './peer.ts';
import { planRequest, planUnreadable } from './plan.ts';
import type { Expected, Outcome, Plan } from './plan.ts';
import type { Quota } from './quota.ts';

/**
 * The default of a broker's `socket.request.max.bytes`.
 * @limit L7 | size of one request on a port with Kafka rules | weir's Kafka proxy cannot check a larger request, so it
 * closes the connection, unless the rules allow every request. Make the client send smaller batches.
 */
export const MAX_FRAME = 100 << 20;
/** The time that a large frame may hold its share of a quota. After that, the connection is closed. */
const LARGE_FRAME_MS = 120_000;
/** The limit of requests without a response. At this number, the proxy stops reading from the client. */
const MAX_PENDING = 128;
/** The number of topics, and of characters of the client ID, that a record keeps. */
const MAX_RECORDED = { topics: 100, clientID: 255 };

export interface ConnectionOptions {
  client: Peer;
  broker: Peer;
  addresses: { client: SocketAddress; server: SocketAddress };
  /** Returns the rules that are in force. */
  slot(): Slot;
  /** The quotas for the bytes of large frames in memory. Each direction has its own, or the two could deadlock. */
  quotas: { requests: Quota; responses: Quota };
  report(record: RequestRecord): void;
}

interface Pending extends Expected {
  record: RequestRecord;
  start: number;
}

export class Connection {
  readonly #options: ConnectionOptions;
  readonly #changed = new Signal();
  readonly #closed = new AbortController();
  /** Requests whose responses have not begun, oldest first. */
  readonly #pending: Pending[] = [];
  #isRequesting = false;
  #isResponding = false;
  #isFinishing = false;
  /** Whether all further bytes pass without inspection, because they are not Kafka requests and the rules allow that. */
  #isTunnel = false;

  constructor(options: ConnectionOptions) {
    this.#options = options;
    // After an error of the broker's socket, the client still gets the responses that have arrived.
    options.client.socket.on('error', () => this.close());
  }

  /** Resolves when the connection is closed. Rejects only for a bug. */
  async run(): Promise<void> {
    const closeOnError = (error: unknown): void => {
      this.close();
      if (!(error instanceof Malformed)) throw error;
    };
    await Promise.all([
      this.#relayRequests().catch(closeOnError),
      this.#relayResponses().catch(closeOnError),
    ]);
  }

  /** Closes the connection after the requests in progress. */
  async finish(): Promise<void> {
    this.#isFinishing = true;
    await this.#until(() => !this.#isRequesting && this.#isAnswered());
    await Promise.all([this.#options.client.flush(), this.#options.broker.flush()]);
    this.close();
  }

  /** Closes the connection if it passes bytes unread (a tunnel), and the rules no longer allow that. */
  review(): void {
    if (this.#isTunnel && planUnreadable(this.#options.slot(), '').next === 'close') this.close();
  }

  close(): void {
    this.#closed.abort();
    this.#options.client.socket.destroy();
    this.#options.broker.socket.destroy();
    for (const { record } of this.#pending.splice(0)) this.#options.report(record);
    this.#changed.raise();
  }

  async #relayRequests(): Promise<void> {
    const { client, broker, quotas } = this.#options;
    while (!this.#isTunnel) {
      const head = await client.peek(4);
      if (this.#isFinishing || this.#closed.signal.aborted) return;
      if (head.length < 4) break;
      const size = head.readUInt32BE();
      this.#isRequesting = true;
      if (size > MAX_FRAME) await this.#carryOut(planUnreadable(this.#options.slot(), whyTooLarge(head)));
      else await this.#withFrame(client, quotas.requests, size, (frame) => this.#handleRequest(frame));
      this.#isRequesting = false;
      this.#changed.raise();
    }
    if (this.#isTunnel) await copy(client, broker, Infinity);
    broker.socket.end();
  }

  #handleRequest(frame: Buffer): Promise<void> {
    return this.#carryOut(planRequest(this.#options.slot(), frame));
  }

  /**
   * Carries out the plan for one request. The request is reported at once, or when its response begins if one is
   * expected.
   */
  async #carryOut({ outcome, forward, expected, answer, next }: Plan): Promise<void> {
    const { client, broker, report } = this.#options;
    const record = this.#toRecord(outcome);
    if (expected === undefined) report(record);
    else this.#pending.push({ ...expected, record, start: performance.now() });
    if (next === 'tunnel') this.#isTunnel = true;
    if (forward !== undefined) await broker.write(forward);
    // Wait for the earlier responses. That keeps responses in order, and at most one request that needs a rewrite in
    // memory.
    if (answer ?? expected?.rewrite ?? next === 'close') await this.#until(() => this.#isAnswered());
    else if (this.#pending.length >= MAX_PENDING) await this.#until(() => this.#pending.length < MAX_PENDING);
    if (answer !== undefined) await client.write(answer);
    if (next === 'close') await this.#flushAndClose();
  }

  async #relayResponses(): Promise<void> {
    const { client, broker } = this.#options;
    for (;;) {
      await broker.peek(1);
      if (this.#isTunnel && this.#pending.length === 0) await copy(broker, client, Infinity);
      // A response starts with its size, and the correlation ID of its request.
      const head = await broker.peek(8);
      if (head.length < 8) return this.#flushAndClose();
      this.#isResponding = true;
      await this.#relayResponse(head.readUInt32BE(), head.readInt32BE(4));
      this.#isResponding = false;
      this.#changed.raise();
    }
  }

  async #relayResponse(size: number, correlation: number): Promise<void> {
    const { client, broker, quotas, report } = this.#options;
    // Some brokers also respond to a Produce with acks=0. Such a response has a correlation ID that is not pending.
    const pending = this.#pending[0]?.correlation === correlation ? this.#pending.shift() : undefined;
    if (pending !== undefined)
      report({ ...pending.record, latencyMs: Math.round(1000 * (performance.now() - pending.start)) / 1000 });
    const rewrite = pending?.rewrite;
    if (rewrite === undefined) return copy(broker, client, 4 + size);
    if (size > MAX_FRAME) throw new Malformed('a response is too large');
    return this.#withFrame(broker, quotas.responses, size, (frame) => client.write(rewrite(frame)));
  }

  /** Reads a frame into memory and passes it to `use`. A large frame first waits for room in its client's quota. */
  async #withFrame(
    from: Peer,
    quota: Quota,
    size: number,
    use: (frame: Buffer) => Promise<void>,
  ): Promise<void> {
    const { address } = this.#options.addresses.client;
    const isLarge = size > SMALL_BYTES;
    if (isLarge && !(await quota.wait(address, size, this.#closed.signal)))
      throw new Malformed('it is closed');
    const timer = isLarge ? setTimeout(() => this.close(), LARGE_FRAME_MS) : undefined;
    try {
      const frame = await from.read(4 + size);
      if (frame !== undefined) await use(frame);
    } finally {
      clearTimeout(timer);
      if (isLarge) quota.release(address, size);
    }
  }

  #toRecord(outcome: Outcome): RequestRecord {
    const topics = outcome.request.topics.slice(0, MAX_RECORDED.topics);
    const clientID = outcome.request.clientID.slice(0, MAX_RECORDED.clientID);
    const request = { ...outcome.request, topics, clientID };
    return { time: Date.now(), ...this.#options.addresses, ...outcome, request };
  }

  #isAnswered(): boolean {
    return this.#pending.length === 0 && !this.#isResponding;
  }

  #until(condition: () => boolean): Promise<void> {
    return this.#changed.until(() => this.#closed.signal.aborted || condition());
  }

  async #flushAndClose(): Promise<void> {
    await this.#options.client.flush();
    this.close();
  }
}

async function copy(from: Peer, to: Peer, size: number): Promise<void> {
  for (let left = size; left > 0;) {
    const bytes = await from.some(left);
    if (bytes === undefined) return;
    left -= bytes.length;
    await to.write(bytes);
  }
}

/** Explains an impossible size. The first bytes of a TLS handshake, 0x16 and 3, look like one. */
function whyTooLarge(head: Buffer): string {
  const isTls = head[0] === 0x16 && head[1] === 3;
  if (isTls) return 'the connection uses TLS, and Kafka rules need a PLAINTEXT or SASL_PLAINTEXT listener';
  return `the data is no Kafka request, or is larger than ${MAX_FRAME >> 20} MiB`;
}
