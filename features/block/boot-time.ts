/** The clock by which entries expire. It continues during suspend, and nobody can set it. */
import { readFileSync } from 'node:fs';
import { uptime } from 'node:os';
import { FOREVER } from './entries.ts';

export interface BootTime {
  /** Differs after a reboot. */
  boot: string;
  /** Seconds since boot: CLOCK_BOOTTIME. */
  seconds: number;
  /** Wall time of the boot, in seconds since the epoch. It changes when the clock is set. */
  bootedAt: number;
}

export function bootSeconds(): number {
  return uptime();
}

export function readBootTime(): BootTime {
  const boot = readFileSync('/proc/sys/kernel/random/boot_id', 'utf8').trim();
  return { boot, seconds: bootSeconds(), bootedAt: Date.now() / 1000 - bootSeconds() };
}

/** Returns the time of an entry that lasts so long from now. */
export function untilAfter(seconds: number | undefined): number {
  return seconds === undefined ? FOREVER : Math.min(FOREVER, Math.ceil(bootSeconds() + seconds));
}

/**
 * Returns the seconds to add to times that were saved at `then`. Only wall time tells how long the host was off. If that
 * has gone backwards, as without a hardware clock, no time has passed.
 */
export function shiftBetween(then: BootTime, now: BootTime): number {
  if (then.boot === now.boot) return 0;
  const passed = Math.max(0, now.bootedAt + now.seconds - (then.bootedAt + then.seconds));
  return Math.round(now.seconds - then.seconds - passed);
}

/** Returns the API's field for the time of an entry. */
export function expiryField(until: number, now = bootSeconds()): { expiresAt?: string } {
  if (until === FOREVER) return {};
  return { expiresAt: new Date(Math.round(Date.now() / 1000 + until - now) * 1000).toISOString() };
}
