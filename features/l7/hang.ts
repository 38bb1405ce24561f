/**
 * Tells a process that hangs from one that is slow. Elapsed time says nothing on a busy machine, so this asks the
 * scheduler what the process does while a request waits for its answer.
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
/** A request makes a thread runnable at once. Samples are counted, because the whole machine may pause between two. */
const MAX_ASLEEP = 12;
/** A minute in which no disk has let it make any progress. */
const MAX_BLOCKED = 240;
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
    // timers of other threads may use some CPU beside a deadlock
    asleep = /[RD]/.test(states) ? 0 : asleep + 1;
    return asleep >= MAX_ASLEEP || blocked >= MAX_BLOCKED || ticks - first >= MAX_TICKS;
  };
}

/**
 * Sends a request that has no timeout, and resolves to whether the process hangs. Resolves to false when the request
 * succeeds or fails, or when `signal` aborts. Until then, a slow process has any time.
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
    return false; // the request or the process has ended
  } finally {
    signal?.removeEventListener('abort', end);
    end();
  }
}

/** Returns a function that samples a process. It counts CPU time from its first call. */
function processSampler(pid: number): () => Sample {
  const starts = new Map<string, number>();
  return () => {
    const sample = { states: '', ticks: 0 };
    for (const task of readdirSync(`/proc/${pid}/task`)) {
      const fields = readStat(`/proc/${pid}/task/${task}`);
      const ticks = Number(fields[11]) + Number(fields[12]);
      if (!starts.has(task)) starts.set(task, ticks);
      sample.states += fields[0];
      sample.ticks = Math.max(sample.ticks, ticks - starts.get(task)!);
    }
    return sample;
  };
}

/** Returns the fields of `stat` after the name. */
function readStat(folder: string): string[] {
  const stat = readFileSync(`${folder}/stat`, 'utf8');
  return stat.slice(stat.lastIndexOf(')') + 2).split(' ');
}
