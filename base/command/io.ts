import type { Readable } from 'node:stream';
import type { Screen, Size } from './screen.ts';

/** The parts of the process that commands use. Tests pass their own. */
export interface Io {
  out(text: string): void;
  err(text: string): void;
  env: Record<string, string | undefined>;
  readStdin(): Promise<string>;
  /** Returns standard input as bytes. */
  openStdin(): Readable & { isTTY?: boolean };
  /** Switches the terminal to a full-screen view. Returns undefined if the output is not a terminal that can be redrawn. */
  openScreen?(): Screen | undefined;
  /** Returns the size of the terminal; undefined if the output is not a terminal that can be redrawn. */
  terminalSize?(): Size | undefined;
  /** Aborted when the user interrupts the command. */
  interrupted: AbortSignal;
}

/** Replaces control characters by spaces. Names and labels may contain escape sequences for the terminal. */
export function printable(text: string): string {
  return text.replace(/[\p{Cc}\u2028\u2029]+/gu, ' ');
}
