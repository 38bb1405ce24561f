/** What tests of proxies need around them: a folder, a clock, background tasks, a log and processes. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync } from 'node:fs';
import type { TestContext } from 'node:test';
import {
  type Log,
  monotonicClock,
  silentLog,
  Supervisor,
  type Task,
  type TaskOptions,
} from '../core/index.ts';
import { processBirth } from '../kernel/index.ts';
import { type ProcessRecord, writeRecord } from './process-record.ts';

export { ProxyProcess, type ProxyProcessOptions, stopProxyProcess } from './process.ts';
export { readRecords } from './process-record.ts';

/** Stops `monotonicClock` until the test ends. Returns a function that advances it. */
export function stoppedClock(context: TestContext): (ms: number) => void {
  let now = 1_000_000;
  context.mock.method(monotonicClock, 'now', () => now);
  return (ms) => void (now += ms);
}

/** Runs its tasks only when the test starts them. */
export class ManualSupervisor extends Supervisor {
  readonly tasks = new Set<TaskOptions>();
  wakes = 0;

  constructor() {
    super(silentLog);
  }

  override start(options: TaskOptions): Task {
    this.tasks.add(options);
    return { wake: () => void this.wakes++, stop: async () => void this.tasks.delete(options) };
  }

  /** Runs each task once. Rejects with the first error. */
  async tick(): Promise<void> {
    for (const task of this.tasks) await task.run(new AbortController().signal, () => undefined);
  }
}

/** Returns a log whose `lines` are its warnings and notices, each with its field `reason`. */
export function recordingLog(): Log & { lines: string[] } {
  const lines: string[] = [];
  const add = (message: string, fields: { reason?: string } = {}): void =>
    void lines.push(fields.reason === undefined ? message : `${message}: ${fields.reason}`);
  const log = { ...silentLog, info: add, warn: add, child: () => log, lines };
  return log;
}

export interface IdleProcess {
  record: ProcessRecord;
  /** Resolves to the signal that has ended it. */
  ended: Promise<unknown>;
  kill(signal?: NodeJS.Signals): void;
}

/** Starts a process that does nothing until the test ends, and records it in a folder as that of a proxy. */
export function idleProcess(context: TestContext, folder: string): IdleProcess {
  const child = spawn('sleep', ['600'], { stdio: 'ignore' });
  const ended = once(child, 'exit').then(([, signal]) => signal as unknown);
  const kill = (signal: NodeJS.Signals = 'SIGKILL'): void => void child.kill(signal);
  context.after(() => (kill(), ended));
  const pid = child.pid!;
  const record: ProcessRecord = { pid, birth: processBirth(pid)!, signature: '', stopSignal: 'SIGTERM' };
  mkdirSync(folder, { recursive: true });
  writeRecord(folder, record);
  return { record, ended, kill };
}
