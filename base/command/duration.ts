/** Parses and formats lengths of time, such as 1h30m, for the options and the output of commands. */
// past the index: loading it would delay each command
import { parseDuration } from '../core/duration.ts';
import { usage } from './command-error.ts';

const MAX_SECONDS = 3_650 * 86_400;

/** Parses the value of --since for commander, and returns whole seconds. */
export function sinceSeconds(text: string): number {
  const seconds = parseDuration(text);
  if (seconds === undefined)
    throw usage(`--since: "${text}" is not a length of time`, 'write 90m, 1h30m or 7d');
  if (seconds < 1 || seconds > MAX_SECONDS) throw usage(`--since: "${text}" is not between 1s and 3650d`);
  return Math.round(seconds);
}

/** Returns an option parser of commander for --for, which returns whole seconds. */
export function forSeconds(maxDays: number, flag = '--for'): (text: string) => number {
  return (text) => {
    const seconds = parseDuration(text);
    if (seconds === undefined)
      throw usage(`${flag}: "${text}" is not a length of time`, 'write 30s, 10m or 1h30m');
    if (seconds < 1 || seconds > maxDays * 86_400)
      throw usage(`${flag}: "${text}" is not between 1s and ${maxDays}d`);
    return Math.round(seconds);
  };
}

/** Returns the two largest units of whole seconds, as in `3h 20m`. */
export function durationText(seconds: number): string {
  const [days, hours] = [Math.floor(seconds / 86_400), Math.floor(seconds / 3_600) % 24];
  const parts = [`${days}d`, `${hours}h`, `${Math.floor(seconds / 60) % 60}m`, `${seconds % 60}s`];
  const first = parts.findIndex((part) => !part.startsWith('0'));
  if (first < 0) return '0s';
  return parts
    .slice(first, first + 2)
    .filter((part) => !part.startsWith('0'))
    .join(' ');
}
