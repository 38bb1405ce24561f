/** A point in time that can be stored, and that holds if the clock is set or the host reboots. */
import { readFileSync } from 'node:fs';
import { monotonicClock, systemClock } from '../../base/core/index.ts';

/** A reading of both clocks, in milliseconds. `sinceBoot` has a meaning only with the same `boot`. */
export interface Moment {
  boot: string;
  sinceBoot: number;
  wall: number;
}

export function currentMoment(): Moment {
  const boot = readFileSync('/proc/sys/kernel/random/boot_id', 'utf8').trim();
  return { boot, sinceBoot: monotonicClock.now(), wall: systemClock.now() };
}

/** Returns the milliseconds between two moments. Across a reboot only the wall clock tells, and never less than 0. */
export function elapsedMs(start: Moment, now: Moment): number {
  return Math.max(0, start.boot === now.boot ? now.sinceBoot - start.sinceBoot : now.wall - start.wall);
}

/** Returns the same start for the present boot, so that later changes of the wall clock do not move it. */
export function inThisBoot(start: Moment, now: Moment): Moment {
  const elapsed = elapsedMs(start, now);
  return { boot: now.boot, sinceBoot: now.sinceBoot - elapsed, wall: now.wall - elapsed };
}
