/**
 * Tells a process that hangs from one that is slow. Elapsed time says nothing on a busy machine, so this asks the
 * scheduler what the process does while a request waits for its answer.
 */
import { readdirSync, readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';

export interface Sample {
  /** The states of all threads, as in proc(5): `R` runs or waits for a CPU, `D` waits for a disk or is frozen. */
  states: string;
  /** CPU time, in hundredths of a second. */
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
    const isHung = hangDetector();
    do await sleep(SAMPLE_MS, undefined, { signal: done.signal });
    while (!isHung(sampleProcess(pid)));
    return true;
  } catch {
    return false; // the request or the process has ended
  } finally {
    signal?.removeEventListener('abort', end);
    end();
  }
}

function sampleProcess(pid: number): Sample {
  const states = readdirSync(`/proc/${pid}/task`).map((task) => readStat(`/proc/${pid}/task/${task}`)[0]);
  const [user, system] = readStat(`/proc/${pid}`).slice(11, 13);
  return { states: states.join(''), ticks: Number(user) + Number(system) };
}

/** Returns the fields of `stat` after the name. */
function readStat(folder: string): string[] {
  const stat = readFileSync(`${folder}/stat`, 'utf8');
  return stat.slice(stat.lastIndexOf(')') + 2).split(' ');
}
