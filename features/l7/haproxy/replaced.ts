/**
 * When HAProxy's configuration changes, a new process replaces the old one, which still finishes its requests. This
 * file keeps reading the log of the old process, so that those requests are not missing from `weir observe`.
 *
 * The log is read through the control socket, which passes to the new process. So the agent must connect before the
 * replacement. The agent's connections keep the old process alive, so the agent closes them when that process has no
 * clients left.
 */
import { connect } from 'node:net';
import { addAbortSignal } from 'node:stream';
import { setTimeout as sleep } from 'node:timers/promises';
import { KeyedLock, type Supervisor, type Task } from '../../../base/core/index.ts';
import { BUSY_MS, followRing } from './control.ts';
import { LogProgress } from './log-progress.ts';
import { RING } from './records.ts';

const CHECK_MS = 250;
const CONNECT_MS = 2_000;

const PROMPT = '\n> ';

interface Followed {
  ended: AbortController;
  catchUp(signal: AbortSignal): Promise<void>;
}

export class ReplacedLogs {
  readonly #supervisor: Supervisor;
  readonly #tasks = new Map<Task, Followed>();

  constructor(supervisor: Supervisor) {
    this.#supervisor = supervisor;
  }

  /**
   * Starts to read the log of the process `pid`, which is about to be replaced. Resolves when the agent is connected,
   * and the process may be stopped. Does nothing if that process does not answer on the socket.
   */
  async follow(socket: string, pid: number, report: (lines: string[]) => void): Promise<void> {
    const [ended, progress] = [new AbortController(), new LogProgress()];
    // A failure is ignored, because a process that has ended has no more records.
    const reading = followRing(socket, RING, ended.signal, (lines) => {
      report(lines);
      progress.add(lines, true);
    }).catch(() => undefined);
    const [ask, timer] = [openSession(socket, ended.signal), setTimeout(() => ended.abort(), CONNECT_MS)];
    const info = (): Promise<string> => ask('show info', /CurrConns/);
    // HAProxy accepts connections in order, so an answer here proves that it has accepted the log's connection too.
    const first = await info().catch(() => '');
    clearTimeout(timer);
    if (!first.includes(`\nPid: ${pid}\n`)) return ended.abort();
    const task = this.#supervisor.start({
      name: 'read the requests of a replaced HTTP proxy',
      run: async (signal) => {
        signal.addEventListener('abort', () => ended.abort());
        // Wait while the process has clients, or has not got its stop signal yet.
        while (/^CurrConns: [1-9]|^Stopping: 0/m.test(await info().catch(() => ''))) await sleep(CHECK_MS);
        await sleep(BUSY_MS + CHECK_MS); // Wait for the last lines of the log.
        ended.abort();
        this.#tasks.delete(task);
      },
    });
    const catchUp = async (signal: AbortSignal): Promise<void> => {
      const readLog = (): Promise<string> => ask(`show events ${RING}`).catch(() => '');
      await Promise.race([progress.catchUp(readLog, signal), reading]);
    };
    this.#tasks.set(task, { ended, catchUp });
  }

  /** Resolves when the lines that the processes have logged so far have been reported. */
  async catchUp(signal: AbortSignal): Promise<void> {
    await Promise.all(Array.from(this.#tasks.values(), (each) => each.catchUp(signal)));
  }

  async close(): Promise<void> {
    for (const { ended } of this.#tasks.values()) ended.abort();
    await Promise.all([...this.#tasks.keys()].map((task) => task.stop()));
    this.#tasks.clear();
  }
}

/**
 * Opens a connection, and returns a function that runs a command on it. The first answer follows an empty one, and so needs
 * a pattern that it `has`. After the end of the connection, the answers are empty.
 */
function openSession(
  socket: string,
  signal: AbortSignal,
): (command: string, has?: RegExp) => Promise<string> {
  const connection = addAbortSignal(signal, connect(socket)).setEncoding('latin1');
  const parts = connection[Symbol.asyncIterator]() as AsyncIterator<string, undefined>;
  const lock = new KeyedLock();
  connection.on('error', () => undefined).write('prompt\n'); // After an error, the next read rejects.
  return (command, has = /^/) =>
    lock.run('', async () => {
      connection.write(`${command}\n`);
      let text = '';
      while (!text.endsWith(PROMPT) || !has.test(text)) {
        const { value } = await parts.next();
        if (value === undefined) return '';
        text += value;
      }
      return text.slice(0, -PROMPT.length);
    });
}
