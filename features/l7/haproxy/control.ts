/**
 * A client for HAProxy's runtime API, which HAProxy serves on a Unix socket, the control socket. With it, the agent
 * changes the rules (maps) and certificates of its HTTP proxy without a restart, and reads the proxy's counters and its
 * log of requests.
 */
import { once } from 'node:events';
import { statSync } from 'node:fs';
import { connect, type Socket } from 'node:net';
import { addAbortSignal } from 'node:stream';
import { buffer as readAll, text } from 'node:stream/consumers';
import { HostError } from '../../../base/core/index.ts';

const ANSWER_MS = 30_000;
const PROMPT = '\n> ';
const CLOSED = 'it has closed the connection';
/** HAProxy 2 prompts for each line of a payload. */
const PAYLOAD_PROMPTS = /^(?:\n?\+ )+/;
/** A command must fit into HAProxy's buffer. A longer line is sent alone. */
const PAYLOAD_SIZE = 32_000;
/** Reading the log in batches takes less time in both processes. */
const BATCH_MS = 50;
/** The pause after a large batch. Once the socket is full, HAProxy no longer makes a system call for each line. */
export const BUSY_MS = 250;
/**
 * The pause after a large read, when more data may be waiting than fits into the socket. A log that is written fast has
 * only large reads, so this short pause keeps it from overflowing.
 */
const BACKLOG_MS = 5;
/** A read of this many bytes counts as large. A socket that is full of separately written lines holds more than this. */
const LARGE = 16_384;
const READ_SIZE = 65_536;

function open(socket: string): Socket {
  const connection = connect(socket);
  return connection.setTimeout(ANSWER_MS, () => connection.destroy(new Error('HAProxy does not respond')));
}

/** Runs one command on a new connection, and returns the answer. With a signal, there is no timeout. */
export async function ask(socket: string, command: string, signal?: AbortSignal): Promise<string> {
  const connection = signal === undefined ? open(socket) : addAbortSignal(signal, connect(socket));
  connection.write(`${command}\n`);
  return (await text(connection)).trim();
}

export async function processId(socket: string): Promise<number> {
  return Number(/^Pid: (\d+)$/m.exec(await ask(socket, 'show info'))?.[1]);
}

/**
 * Returns the keys of a stick table (HAProxy's counters, by client address or by listener) that have at least this many
 * connections.
 */
export async function busyKeys(socket: string, table: string, connections: number): Promise<string[]> {
  const lines = await ask(socket, `show table ${table} data.conn_cur ge ${connections}`);
  return [...lines.matchAll(/ key=(?:::ffff:)?(\S+)/g)].map(([, key = '']) => key);
}

/**
 * Sends commands to HAProxy, which runs them one after the other. A container's DNS answer is held until the commands
 * for its name are done, and connecting takes longer than a command. So all commands share one connection, in HAProxy's
 * interactive mode.
 */
export class Control implements Disposable {
  readonly #socket: string;
  #connection: Socket | undefined;
  /** The commands that have no answer yet, the oldest first. */
  readonly #waiting: { resolve(answer: string): void; reject(error: Error): void }[] = [];
  /** The start of the next answer. */
  #partialAnswer = '';

  constructor(socket: string) {
    this.#socket = socket;
  }

  /** Whether the connection has ended, as it does after an idle time. All further commands then fail. */
  get hasEnded(): boolean {
    return this.#connection?.destroyed === true;
  }

  /** Runs a command, and returns its answer. On an open connection, it need not wait for the previous answer. */
  async ask(command: string): Promise<string> {
    if (this.#connection === undefined) {
      this.#connection = this.#connect();
      await this.ask('prompt');
    }
    if (this.hasEnded) throw failure(CLOSED);
    const connection = this.#connection;
    // Commands of the same task share one write, so that HAProxy is woken only once.
    connection.cork();
    connection.write(`${command}\n`);
    queueMicrotask(() => connection.uncork());
    return new Promise((resolve, reject) => this.#waiting.push({ resolve, reject }));
  }

  #connect(): Socket {
    const fail = (error: Error): void => {
      for (const { reject } of this.#waiting.splice(0)) reject(error);
    };
    return open(this.#socket)
      .setEncoding('utf8')
      .on('data', (chunk: string) => this.#receive(chunk))
      .on('error', fail)
      .on('close', () => fail(failure(CLOSED)));
  }

  #receive(chunk: string): void {
    const answers = (this.#partialAnswer + chunk).split(PROMPT);
    this.#partialAnswer = answers.pop()!;
    for (const answer of answers) this.#waiting.shift()?.resolve(answer.replace(PAYLOAD_PROMPTS, '').trim());
  }

  /** Runs a command, and rejects with HostError PROXY_FAILED unless its output matches `answer`. */
  async expect(command: string, answer = /^$/): Promise<string> {
    const got = await this.ask(command);
    if (answer.test(got)) return got;
    // An answer can quote the payload, which can contain secrets.
    const [head = '', payload] = command.split(' <<\n');
    throw failure(payload === undefined || got === '' ? got.slice(0, 200) || 'no answer' : `${head} failed`);
  }

  /** Replaces the lines of a map at once. If it rejects, the map has either all old lines or all new ones. */
  async replaceMap(map: string, lines: readonly string[]): Promise<void> {
    const version = /\d+/.exec(await this.expect(`prepare map ${map}`, /^New version created: \d+$/))?.[0];
    await this.extendMap(`@${version} ${map}`, lines);
    await this.expect(`commit map @${version} ${map}`);
  }

  async extendMap(map: string, lines: readonly string[]): Promise<void> {
    for (const payload of splitIntoPayloads(lines)) await this.expect(`add map ${map} <<\n${payload}`);
  }

  /**
   * Resolves when every thread has finished the rules that it is running now, and so no longer needs a map line that an
   * earlier lookup led to. HAProxy has no command for that, but `show fd` stops all threads between their tasks.
   */
  async awaitThreads(): Promise<void> {
    await this.ask('show fd 0');
  }

  [Symbol.dispose](): void {
    this.#connection?.destroy();
  }
}

/** Reuses a control connection from one update to the next, as long as the path refers to the same socket. */
export class KeptControl {
  #control: Control | undefined;
  #inode: number | undefined;

  /** Runs `work` with the connection. After an error, an answer may still be in transit, so the next call connects again. */
  async use(socket: string, work: (control: Control) => Promise<void>): Promise<void> {
    const inode = statSync(socket, { throwIfNoEntry: false })?.ino;
    if (inode !== this.#inode) this.close();
    this.#inode = inode;
    const control = this.#control?.hasEnded === false ? this.#control : new Control(socket);
    this.#control = control;
    try {
      await work(control);
    } catch (error) {
      this.#control = undefined;
      throw error;
    } finally {
      if (this.#control !== control) control[Symbol.dispose]();
    }
  }

  /**
   * Closes the connection, when another process takes over the socket or none is needed. A call of `use` in progress
   * fails.
   */
  close(): void {
    this.#control?.[Symbol.dispose]();
    this.#control = undefined;
  }
}

function failure(reason: string): HostError {
  return new HostError('PROXY_FAILED', `change the rules of HAProxy: ${reason.replaceAll(/\s+/g, ' ')}`);
}

function splitIntoPayloads(lines: readonly string[]): string[] {
  const payloads: string[] = [];
  for (const line of lines) {
    const hasRoom = (payloads.at(-1)?.length ?? Infinity) + line.length < PAYLOAD_SIZE;
    payloads.push(`${hasRoom ? payloads.pop() : ''}${line}\n`);
  }
  return payloads;
}

/**
 * Splits bytes into lines; the last is incomplete or empty. Each is decoded separately, because a substring of one
 * large string would keep all of it in memory.
 */
function splitLines(bytes: Buffer): string[] {
  const text = bytes.toString('latin1');
  const lines: string[] = [];
  let start = 0;
  for (let end; (end = text.indexOf('\n', start)) >= 0; start = end + 1)
    lines.push(bytes.toString('latin1', start, end));
  lines.push(bytes.toString('latin1', start));
  return lines;
}

/** Returns the lines that are in a ring, decoded as by `followRing`. */
export async function readRing(socket: string, ring: string, signal: AbortSignal): Promise<string> {
  const connection = addAbortSignal(signal, connect(socket));
  connection.write(`show events ${ring}\n`);
  return (await readAll(connection)).toString('latin1');
}

/**
 * Reports the lines that are in a ring (HAProxy's log buffer in memory), and then new ones. Resolves when HAProxy ends.
 * If the reader is slow, HAProxy drops lines, and later logs how many.
 */
export async function followRing(
  socket: string,
  ring: string,
  signal: AbortSignal,
  report: (lines: string[]) => void,
): Promise<void> {
  const buffer = Buffer.alloc(READ_SIZE);
  let rest = '';
  let isBusy = false;
  const callback = (length: number): boolean => {
    const lines = splitLines(buffer.subarray(0, length));
    lines[0] = rest + lines[0]!;
    rest = lines.pop()!;
    try {
      report(lines);
    } catch (error) {
      connection.destroy(error as Error);
    }
    const pauseMs = length >= LARGE ? BACKLOG_MS : isBusy ? BUSY_MS : BATCH_MS;
    isBusy = length >= LARGE;
    // Returning false pauses the socket. After a full buffer, reading continues at once.
    if (length === READ_SIZE) return true;
    setTimeout(() => connection.resume(), pauseMs);
    return false;
  };
  const connection = addAbortSignal(signal, connect({ path: socket, onread: { buffer, callback } }));
  connection.write(`show events ${ring} -w\n`);
  await once(connection, 'close');
}
