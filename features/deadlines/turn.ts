/**
 * Keeps the timer's `weir agent --once` (timer.ts) apart from an agent that starts, and from `weir cleanup`. Otherwise the
 * user's command could meet the locks of that short run, and refuse as if an agent were running.
 *
 * They take turns by a lock on one file, which exists once there has been a timer. An agent holds the lock until it has
 * started, and from then on its other locks keep the timer's run away. That run holds the lock until it exits.
 */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { HostError, monotonicClock } from '../../base/core/index.ts';
import { lockFolder } from '../../base/kernel/index.ts';

/** The name of the timer's file in the state folder. */
export const TIMER_FILE = 'deadline';
/** The timer's run takes a few seconds, and much longer on an overloaded host. */
const WAIT_MS = 120_000;
const RETRY_MS = 50;

export const lockFileOf = (timerFile: string): string => `${timerFile}.lock`;

/**
 * Resolves to the lock, or to undefined if there has been no timer. Calls `onWait` once if another process has the lock.
 * Throws HostError STORE_LOCKED if it still has it after `waitMs`.
 */
export async function takeTurn(
  stateDir: string,
  onWait: (message: string) => void,
  waitMs: number = WAIT_MS,
): Promise<Disposable | undefined> {
  const file = lockFileOf(join(stateDir, TIMER_FILE));
  const end = monotonicClock.now() + waitMs;
  for (let isFirst = true; existsSync(file); isFirst = false) {
    const lock = lockFolder(file);
    if (lock !== undefined) return lock;
    if (monotonicClock.now() >= end)
      throw new HostError('STORE_LOCKED', `another weir agent uses the state in ${stateDir}`, {
        hint: 'stop it first, or try again when it has ended',
      });
    if (isFirst) onWait('waiting for another agent, which starts or ends the permissions of --for');
    await sleep(RETRY_MS);
  }
  return undefined;
}
