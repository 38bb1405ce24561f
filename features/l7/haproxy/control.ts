/** HAProxy's runtime API, on its control socket. */
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { addAbortSignal } from 'node:stream';
import { text } from 'node:stream/consumers';
import { HostError } from '../../../base/core/index.ts';

const ANSWER_MS = 30_000;
const PROMPT = '\n> ';
/** HAProxy 2 prompts for each line of a payload. */
const PAYLOAD_PROMPTS = /^(?:\n?\+ )+/;
/** A command must fit into HAProxy's buffer. A longer line is sent alone. */
const PAYLOAD_SIZE = 32_000;
/** Reading the log in batches takes less time in both processes. */
const BATCH_MS = 50;
/** The pause after a large batch. Once the socket is full, HAProxy no longer makes a system call for each line. */
export const BUSY_MS = 250;
/** After a large read, more can be waiting than fits into the socket. A fast log only has such, and so cannot overflow. */
const BACKLOG_MS = 5;
/** A socket that is full of single lines has more bytes. */
const LARGE = 16_384;
const READ_SIZE = 65_536;

function open(socket: string): Socket {
  const connection = connect(socket);
  return connection.setTimeout(ANSWER_MS, () => connection.destroy(new Error('HAProxy does not respond')));
}

/** With a signal, it has no timeout. */
export async function ask(socket: string, command: string, signal?: AbortSignal): Promise<string> {
  const connection = signal === undefined ? open(socket) : addAbortSignal(signal, connect(socket));
  connection.write(`${command}\n`);
  return (await text(connection)).trim();
}

export async function processId(socket: string): Promise<number> {
  return Number(/^Pid: (\d+)$/m.exec(await ask(socket, 'show info'))?.[1]);
}

/** Returns the keys of a table that have at least so many connections. */
export async function busyKeys(socket: string, table: string, connections: number): Promise<string[]> {
  const lines = await ask(socket, `show table ${table} data.conn_cur ge ${connections}`);
  return [...lines.matchAll(/ key=(?:::ffff:)?(\S+)/g)].map(([, key = '']) => key);
}

/**
 * Changes HAProxy with one command after the other. DNS answers wait for them, and a connection takes longer than a
 * command, so they share one, in interactive mode.
 */
export class Control implements Disposable {
  readonly #socket: string;
  #open: { connection: Socket; chunks: AsyncIterator<string> } | undefined;

  constructor(socket: string) {
    this.#socket = socket;
  }

  async ask(command: string): Promise<string> {
    if (this.#open === undefined) {
      const connection = open(this.#socket).setEncoding('utf8');
      this.#open = { connection, chunks: connection[Symbol.asyncIterator]() };
      await this.ask('prompt');
    }
    this.#open.connection.write(`${command}\n`);
    let answer = '';
    while (!answer.endsWith(PROMPT)) {
      const chunk = await this.#open.chunks.next();
      if (chunk.done === true) throw failure('it has closed the connection');
      answer += chunk.value;
    }
    return answer.slice(0, -PROMPT.length).replace(PAYLOAD_PROMPTS, '').trim();
  }

  /** Rejects with HostError PROXY_FAILED if the answer does not fit. */
  async expect(command: string, answer = /^$/): Promise<string> {
    const got = await this.ask(command);
    if (answer.test(got)) return got;
    // an answer can quote the payload, which can contain secrets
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
   * Resolves when each thread has finished the rules that it is running now, and so needs no line that it has found
   * earlier. HAProxy has no command for that, but stops all threads between their tasks to show a descriptor.
   */
  async awaitThreads(): Promise<void> {
    await this.ask('show fd 0');
  }

  [Symbol.dispose](): void {
    this.#open?.connection.destroy();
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

/** The last one is incomplete or empty. Parts of one large string would keep all of it in memory. */
function splitLines(bytes: Buffer): string[] {
  const text = bytes.toString('latin1');
  const lines: string[] = [];
  let start = 0;
  for (let end; (end = text.indexOf('\n', start)) >= 0; start = end + 1)
    lines.push(bytes.toString('latin1', start, end));
  lines.push(bytes.toString('latin1', start));
  return lines;
}

/**
 * Reports the lines that are in a ring, and then new ones. Resolves when HAProxy ends. If the reader is slow, HAProxy
 * drops lines and later writes their number.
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
    if (length === READ_SIZE) return true;
    setTimeout(() => connection.resume(), pauseMs);
    return false;
  };
  const connection = addAbortSignal(signal, connect({ path: socket, onread: { buffer, callback } }));
  connection.write(`show events ${ring} -w\n`);
  await once(connection, 'close');
}
