/**
 * Lets a restarted agent find and stop the proxy processes that an earlier agent has started. A proxy keeps running
 * when the agent ends, so that its connections survive (process.ts). Each process therefore has a "record": the file
 * `PID.pid` in the proxy's folder, with a `ProcessRecord` as JSON.
 */
import { existsSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { monotonicClock, replaceFile } from '../core/index.ts';
import { processBirth } from '../kernel/index.ts';

/** Time for the requests in progress when a process is stopped. */
export const STOP_MS = 60_000;
const POLL_MS = 20;

export interface ProcessRecord {
  pid: number;
  /** The boot ID and the start time. A later process may get the same PID, but not the same value here. */
  birth: string;
  /** Identifies the version, command and namespace with which the process was started. */
  signature: string;
  /** The signal that makes the process close its listeners, and end after the requests in progress. */
  stopSignal: NodeJS.Signals;
  /** The time of `monotonicClock` at which the process is killed. It is set once the process has got `stopSignal`. */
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

/** Signals a process to stop, or kills it if its deadline has passed. Call it repeatedly until the process has ended. */
export function retire(folder: string, record: ProcessRecord, limitMs = STOP_MS): void {
  const now = monotonicClock.now();
  const deadline = Math.min(record.deadline ?? Infinity, now + limitMs);
  if (deadline <= now) signal(record, 'SIGKILL');
  else if (record.deadline === undefined) signal(record, record.stopSignal);
  if (deadline !== record.deadline) writeRecord(folder, { ...record, deadline });
}
