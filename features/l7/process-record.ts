/** Files that name the processes of a proxy, so that a later agent finds them. */
import { existsSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { monotonicClock, replaceFile } from '../../base/core/index.ts';
import { processBirth } from '../../base/kernel/index.ts';

/** Time for the requests in progress when a process is stopped. */
export const STOP_MS = 60_000;
const POLL_MS = 20;

export interface ProcessRecord {
  pid: number;
  /** Boot and start time. Another process may get the same ID, but not these. */
  birth: string;
  /** Differs if the process was started in another way. */
  signature: string;
  /** Makes the process close its listeners and end after the requests in progress. */
  stopSignal: NodeJS.Signals;
  /** Set when it has got that signal: the time of `monotonicClock` at which it is killed. */
  deadline?: number;
}

export function isRunning({ pid, birth }: ProcessRecord): boolean {
  return processBirth(pid) === birth;
}

/** Whether the process has not been asked to stop. */
export function isServing({ deadline }: ProcessRecord): boolean {
  return deadline === undefined;
}

/** Resolves when the process has ended, or after `limitMs`. */
export async function untilEnded(record: ProcessRecord, limitMs = 0): Promise<void> {
  const deadline = monotonicClock.now() + limitMs;
  while (monotonicClock.now() < deadline && isRunning(record)) await sleep(POLL_MS);
}

export function writeRecord(folder: string, record: ProcessRecord): void {
  replaceFile(join(folder, `${record.pid}.pid`), JSON.stringify(record));
}

/** Returns the processes that run, and deletes the files of the others. */
export function readRecords(folder: string): ProcessRecord[] {
  const names = existsSync(folder) ? readdirSync(folder).filter((name) => name.endsWith('.pid')) : [];
  return names.flatMap((name) => {
    const record = JSON.parse(readFileSync(join(folder, name), 'utf8')) as ProcessRecord;
    if (isRunning(record)) return [record];
    rmSync(join(folder, name), { force: true });
    return [];
  });
}

export function signal(record: ProcessRecord, name: NodeJS.Signals): void {
  try {
    if (isRunning(record)) process.kill(record.pid, name);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ESRCH') throw error;
  }
}

/** Asks a process to stop, or kills it if its time is over. Call it until the process has ended. */
export function retire(folder: string, record: ProcessRecord, limitMs = STOP_MS): void {
  const now = monotonicClock.now();
  const deadline = Math.min(record.deadline ?? Infinity, now + limitMs);
  if (deadline <= now) signal(record, 'SIGKILL');
  else if (record.deadline === undefined) signal(record, record.stopSignal);
  if (deadline !== record.deadline) writeRecord(folder, { ...record, deadline });
}
