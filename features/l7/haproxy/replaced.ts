/**
 * Reads the logs of replaced processes. Their control socket passes to the new process, so the connections must be open
 * before. They keep a process alive, and are closed when it has no others.
 */
import { connect } from 'node:net';
import { addAbortSignal } from 'node:stream';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Supervisor, Task } from '../../../base/core/index.ts';
import { BUSY_MS, followRing } from './control.ts';
import { RING } from './records.ts';

const CHECK_MS = 250;
const CONNECT_MS = 2_000;

export class ReplacedLogs {
  readonly #supervisor: Supervisor;
  readonly #tasks = new Map<Task, AbortController>();

  constructor(supervisor: Supervisor) {
    this.#supervisor = supervisor;
  }

  /** Resolves when the process may be stopped. Does nothing if the one with this ID does not answer. */
  async follow(socket: string, pid: number, report: (lines: string[]) => void): Promise<void> {
    const ended = new AbortController();
    // a process that has ended has no more records
    void followRing(socket, RING, ended.signal, report).catch(() => undefined);
    const [info, timer] = [readInfo(socket, ended.signal), setTimeout(() => ended.abort(), CONNECT_MS)];
    // HAProxy accepts connections in turn, so it has both when it answers
    const first = await info().catch(() => '');
    clearTimeout(timer);
    if (!first.includes(`\nPid: ${pid}\n`)) return ended.abort();
    const task = this.#supervisor.start({
      name: 'read the requests of a replaced HTTP proxy',
      run: async (signal) => {
        signal.addEventListener('abort', () => ended.abort());
        while (/^CurrConns: [1-9]|^Stopping: 0/m.test(await info().catch(() => ''))) await sleep(CHECK_MS);
        await sleep(BUSY_MS + CHECK_MS); // for the last lines
        ended.abort();
        this.#tasks.delete(task);
      },
    });
    this.#tasks.set(task, ended);
  }

  async close(): Promise<void> {
    for (const ended of this.#tasks.values()) ended.abort();
    await Promise.all([...this.#tasks.keys()].map((task) => task.stop()));
    this.#tasks.clear();
  }
}

/** Opens a connection, and returns a function that runs `show info` on it. */
function readInfo(socket: string, signal: AbortSignal): () => Promise<string> {
  const connection = addAbortSignal(signal, connect(socket)).setEncoding('latin1');
  const parts = connection[Symbol.asyncIterator]() as AsyncIterator<string, undefined>;
  connection.on('error', () => undefined).write('prompt\n'); // the next read rejects
  return async () => {
    connection.write('show info\n');
    let text = '';
    while (!/CurrConns[^]*\n> $/.test(text)) {
      const { value } = await parts.next();
      if (value === undefined) return '';
      text += value;
    }
    return text;
  };
}
