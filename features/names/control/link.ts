/** The agent's end of the connection with the resolver. It keeps the process running for as long as it is needed. */
import type { Socket } from 'node:net';
import { createInterface } from 'node:readline';
import {
  describeError,
  Listeners,
  type Log,
  monotonicClock,
  type Supervisor,
  type Task,
} from '../../../base/core/index.ts';
import type { DescriptorSocket } from '../../../base/kernel/index.ts';
import type { ProxyProcess } from '../../../base/process/index.ts';
import { toFrame } from '../resolver/frames.ts';
import type { Question, ToAgent, ToResolver } from '../resolver/protocol.ts';
import { connectDescriptors, connectTo } from '../resolver/resolver-process.ts';
import { ResolverItems } from './items.ts';

const PING_MS = 1000;
/** A new agent has this long to set the items that the process has from the previous one. */
const INHERITED_MS = 10_000;
/** `settled` waits no longer than this for a process that starts or hangs. */
const SETTLE_MS = 10_000;

interface Options {
  process: ProxyProcess;
  /** Whether a process of an earlier agent runs. */
  isRunning: boolean;
  /** Reads the resolver's log. */
  readLog: () => void;
  reply: (question: Question) => Promise<unknown>;
  supervisor: Supervisor;
  log: Log;
}

interface Connection {
  socket: Socket;
  descriptors: DescriptorSocket;
  /** The time at which the process got the items; undefined until it has greeted. */
  sentAt?: number;
}

export class ResolverLink {
  readonly items: ResolverItems;
  /** Called when items with descriptors have been deleted, because these could not be opened. */
  readonly onLost = new Listeners();
  readonly #options: Options;
  #task: Task | undefined;
  #connection: Connection | undefined;
  #isWanted = false;
  #isStarted = false;
  #lastPing = 0;
  /** What `outdate` has not sent yet. */
  readonly #outdated = new Set<string>();
  /** The functions that end the calls of `settled`, with the ping that each waits for. */
  readonly #waiting = new Map<() => void, number>();

  constructor(options: Options) {
    this.#options = options;
    this.items = new ResolverItems(options.isRunning);
    options.process.onReady.add(() => {
      this.#disconnect();
      this.#task?.wake();
    });
  }

  /** Starts the process, or stops it and deletes all items. Until `serve`, it only notes the wish. */
  want(isWanted: boolean): void {
    if (isWanted === this.#isWanted) return;
    this.#isWanted = isWanted;
    if (!isWanted) this.items.clear();
    this.#task?.wake();
  }

  /** Call it when all items are set. A process of an earlier agent answers undisturbed until then. */
  serve(): void {
    const run = (): Promise<number | undefined> => this.#run();
    this.#task = this.#options.supervisor.start({
      name: 'reach the resolver',
      run,
      maxRetryMs: 5000,
      isVital: true,
    });
  }

  /**
   * Makes the resolver forget the replies that have a name or an address. The message is delayed, so that it follows a reply
   * that is on its way, and thousands of changes need only one. A new connection makes the resolver forget all replies.
   */
  outdate(key: string): void {
    if (this.#connection?.sentAt === undefined) return;
    if (this.#outdated.size === 0)
      setImmediate(() => {
        if (this.#connection?.sentAt !== undefined)
          send(this.#connection, { type: 'outdated', keys: this.#outdated });
        this.#outdated.clear();
      });
    this.#outdated.add(key);
  }

  /** Resolves when the resolver has all items so far. Never rejects. */
  settled(): Promise<void> {
    if (!this.#isWanted || this.#task === undefined) return Promise.resolve();
    return new Promise((resolve) => {
      const end = (): void => {
        clearTimeout(timer);
        this.#waiting.delete(end);
        resolve();
      };
      const timer = setTimeout(end, SETTLE_MS);
      this.#waiting.set(end, this.#lastPing + 1);
      this.#ping();
    });
  }

  /** Leaves the process running. */
  async close(): Promise<void> {
    await Promise.all([this.#task?.stop(), this.#options.process.close()]);
    this.#disconnect();
    this.items.clear();
    for (const end of this.#waiting.keys()) end();
  }

  async #run(): Promise<number | undefined> {
    const { process } = this.#options;
    if (!this.#isWanted) {
      if (this.#isStarted) await this.#stop();
      return undefined;
    }
    this.#isStarted = true;
    if (this.#connection === undefined) {
      await process.start();
      this.#connect();
    }
    if (monotonicClock.now() > (this.#connection?.sentAt ?? Infinity) + INHERITED_MS)
      this.items.deleteInherited();
    this.#ping();
    return PING_MS;
  }

  async #stop(): Promise<void> {
    this.#disconnect();
    await this.#options.process.stop();
    this.items.disconnect(false);
    this.#options.readLog();
    this.#isStarted = false;
  }

  #connect(): void {
    const { process } = this.#options;
    if (process.pid === undefined) return;
    const descriptors = connectDescriptors(process, process.pid);
    const connection = (this.#connection = { socket: connectTo(process, process.pid), descriptors });
    connection.socket.on('close', () => {
      if (this.#connection !== connection) return;
      this.#disconnect();
      this.#task?.wake();
    });
    createInterface(connection.socket)
      .on('error', () => {})
      .on('line', (line) => {
        try {
          if (this.#connection === connection) this.#handle(JSON.parse(line) as ToAgent, connection);
        } catch (error) {
          this.#options.log.warn('cannot handle a message of the resolver', { reason: describeError(error) });
        }
      });
  }

  #disconnect(): void {
    const connection = this.#connection;
    if (connection === undefined) return;
    this.#connection = undefined;
    this.items.disconnect(true);
    connection.socket.destroy();
    connection.descriptors.close();
  }

  #handle(message: ToAgent, connection: Connection): void {
    if (message.type === 'hello') {
      const errors = this.items.connect((...sent) => send(connection, ...sent), message.items);
      connection.sentAt = monotonicClock.now();
      this.#ping();
      if (errors.length > 0) this.onLost.emit();
    } else if (message.type === 'pong') {
      for (const [end, id] of this.#waiting) if (id <= message.id) end();
    } else if (message.type === 'logged') this.#options.readLog();
    else void this.#answer(message, connection);
  }

  async #answer(question: Question & { id: number }, connection: Connection): Promise<void> {
    const value = await this.#options.reply(question).catch(() => undefined);
    send(connection, { type: 'reply', id: question.id, value });
  }

  #ping(): void {
    if (this.#connection?.sentAt === undefined) return;
    this.#options.readLog();
    send(this.#connection, { type: 'ping', id: ++this.#lastPing });
  }
}

function send({ socket, descriptors }: Connection, message: ToResolver, fds?: readonly number[]): void {
  if (socket.destroyed) return;
  if (fds !== undefined) descriptors.send(fds);
  socket.write(toFrame(message));
}
