/**
 * The clock by which entries of block lists expire, as after `weir block add --for 4h`. An expiry time (`until`) is in
 * seconds since boot: that clock continues during suspend, and cannot be set. It starts again at each boot, so this
 * file also converts the times that were saved before a reboot.
 */
import { readFileSync } from 'node:fs';
import { uptime } from 'node:os';
import { FOREVER } from './entries.ts';

export interface BootTime {
  /** The kernel's boot ID, which changes with each reboot. */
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

/** Returns the expiry time of an entry that lasts `seconds` from now, or FOREVER if `seconds` is undefined. */
export function untilAfter(seconds: number | undefined): number {
  return seconds === undefined ? FOREVER : Math.min(FOREVER, Math.ceil(bootSeconds() + seconds));
}

/**
 * Returns the seconds to add to expiry times that were saved at `then`. After a reboot, only the wall clock shows how
 * long the host was off. If it has gone backwards, as it may without a hardware clock, no time is assumed to have
 * passed.
 */
export function shiftBetween(then: BootTime, now: BootTime): number {
  if (then.boot === now.boot) return 0;
  const passed = Math.max(0, now.bootedAt + now.seconds - (then.bootedAt + then.seconds));
  return Math.round(now.seconds - then.seconds - passed);
}

/** Converts an expiry time to the API's field `expiresAt`, which a permanent entry does not have. */
export function expiryField(until: number, now = bootSeconds()): { expiresAt?: string } {
  if (until === FOREVER) return {};
  return { expiresAt: new Date(Math.round(Date.now() / 1000 + until - now) * 1000).toISOString() };
}
