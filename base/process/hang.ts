/**
 * Tells a proxy process that hangs from one that is only slow. The agent sends each proxy a test request, and replaces
 * a proxy that hangs (process.ts).
 *
 * A timeout cannot do that: on a busy machine, a healthy proxy may take very long to answer, and killing it would end
 * its connections. So while a request waits for its answer, this samples the state and CPU time of the process's
 * threads from /proc, four times a second.
 *
 * The process hangs if all threads sleep for 3 s although the request should have woken one (a deadlock), if it makes
 * no progress for a minute (a stuck disk, or frozen), or if one thread uses 20 s of CPU (an endless loop). A process
 * that only waits for a CPU gets as long as it needs.
 */
import { readdirSync, readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';

export interface Sample {
  /** The states of all threads, as in proc(5): `R` runs or waits for a CPU, `D` waits for a disk or is frozen. */
  states: string;
  /** CPU time of the busiest thread, in hundredths of a second. */
  ticks: number;
}

const SAMPLE_MS = 250;
/**
 * The number of consecutive samples with all threads asleep that means a hang; a request makes a thread runnable at
 * once. Samples are counted instead of time, because the whole machine may pause between two.
 */
const MAX_ASLEEP = 12;
/** The number of consecutive samples without any progress that means a hang. They take a minute. */
const MAX_BLOCKED = 240;
/** The CPU time of one thread that means an endless loop: 20 s. */
const MAX_TICKS = 2_000;

/** Returns a function that takes the samples since the request, and says whether the process hangs. */
export function hangDetector(): (sample: Sample) => boolean {
  let [asleep, blocked] = [0, 0];
  let first: number | undefined;
  let last: number | undefined;
  return ({ states, ticks }) => {
    const isActive = states.includes('R') || ticks !== last;
    [first, last] = [first ?? ticks, ticks];
    blocked = isActive ? 0 : blocked + 1;
    // Only the states count here, because timers of other threads may use some CPU during a deadlock.
    asleep = /[RD]/.test(states) ? 0 : asleep + 1;
    return asleep >= MAX_ASLEEP || blocked >= MAX_BLOCKED || ticks - first >= MAX_TICKS;
  };
}

/**
 * Sends a request that has no timeout, and resolves to whether the process hangs. Resolves to false when the request
 * succeeds or fails, or when `signal` aborts. A process that is only slow can delay the result indefinitely.
 */
export async function hangs(
  pid: number,
  request: (signal: AbortSignal) => Promise<unknown>,
  signal?: AbortSignal,
): Promise<boolean> {
  const done = new AbortController();
  const end = (): void => done.abort();
  signal?.addEventListener('abort', end);
  try {
    request(done.signal).then(end, end);
    const [isHung, sample] = [hangDetector(), processSampler(pid)];
    do await sleep(SAMPLE_MS, undefined, { signal: done.signal });
    while (!isHung(sample()));
    return true;
  } catch {
    return false; // The request or the process has ended.
  } finally {
    signal?.removeEventListener('abort', end);
    end();
  }
}

/** Returns a function that samples a process. It counts CPU time from its first call. */
function processSampler(pid: number): () => Sample {
  const startTicks = new Map<string, number>();
  return () => {
    const sample = { states: '', ticks: 0 };
    for (const task of readdirSync(`/proc/${pid}/task`)) {
      const fields = readStat(`/proc/${pid}/task/${task}`);
      // These fields are utime and stime. Field 0 is the state.
      const ticks = Number(fields[11]) + Number(fields[12]);
      if (!startTicks.has(task)) startTicks.set(task, ticks);
      sample.states += fields[0];
      sample.ticks = Math.max(sample.ticks, ticks - startTicks.get(task)!);
    }
    return sample;
  };
}

/** Returns the fields of `stat` after the name. */
function readStat(folder: string): string[] {
  const stat = readFileSync(`${folder}/stat`, 'utf8');
  return stat.slice(stat.lastIndexOf(')') + 2).split(' ');
}
