/**
 * Reports a gap: a time in which one of weir's processes did not run or did not answer. `weir status` is Ok again after
 * a gap, so only the log and a notification can show it.
 */
import type { Log } from '../../base/core/index.ts';

export interface Gap {
  /** The process, such as `agent`. It is also the ID of the notification. */
  process: string;
  ms: number;
  /** What did not work meanwhile, as in `no container could start`. */
  effect: string;
}

/** Logs a gap that has just ended, and passes its notification to `send`. */
export function reportGap(
  { process, ms, effect }: Gap,
  log: Log,
  send: (notification: { kind: 'status'; id: string; text: string }) => void,
): void {
  const text = `the ${process} did not answer for ${durationText(ms)}: ${effect}`;
  log.warn(text, { process, ms: Math.round(ms) });
  send({ kind: 'status', id: process, text });
}

/** Returns a time in its two largest units, as in `2 min 5 s`. Less than a second counts as one. */
function durationText(ms: number): string {
  const seconds = Math.max(1, Math.round(ms / 1000));
  const minutes = Math.floor(seconds / 60);
  if (minutes === 0) return `${seconds} s`;
  return minutes < 60
    ? `${minutes} min ${seconds % 60} s`
    : `${Math.floor(minutes / 60)} h ${minutes % 60} min`;
}
