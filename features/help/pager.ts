/** Shows a text: in a pager if it is longer than the terminal, and without styles if the output is a pipe or a file. */
import { spawnSync } from 'node:child_process';
import type { Io } from '../../base/command/index.ts';

const LESS = 'less -R';
const PIPE_WIDTH = 80;
/** Longer lines are hard to read. */
const MAX_WIDTH = 120;
const MIN_WIDTH = 40;
/** The exit codes of a shell that cannot start its command. */
const NOT_STARTED = [126, 127];

/** Returns the text for a width, with or without escape sequences. */
export type Format = (width: number, isStyled: boolean) => string;

export function page(io: Io, format: Format): void {
  const size = io.terminalSize?.();
  if (size === undefined) return io.out(format(PIPE_WIDTH, false));
  const pager = io.env['PAGER'] ?? 'less';
  // Other pagers may print escape sequences as text.
  const isLess = pager === 'less';
  const width = Math.max(MIN_WIDTH, Math.min(size.columns - 1, MAX_WIDTH));
  const text = format(width, (isLess || pager === '') && !io.env['NO_COLOR']);
  const fits = text.split('\n').length <= size.rows;
  if (fits || pager === '' || !runPager(isLess ? LESS : pager, text, io)) io.out(text);
}

/** Returns whether the pager could be started. Blocks until it ends, so that Ctrl-C concerns only the pager. */
function runPager(command: string, input: string, { env }: Io): boolean {
  // With LESSSECURE, less starts no shell: a user who may run only weir with sudo would otherwise get root's.
  const { status, signal } = spawnSync('/bin/sh', ['-c', command], {
    input,
    // `more` reads its keys from stderr. A missing `less` is no error, so the shell must not report it.
    stdio: ['pipe', 'inherit', command === LESS ? 'ignore' : 'inherit'],
    env: { ...env, LESSSECURE: '1' },
  });
  return status === null ? signal !== null : !NOT_STARTED.includes(status);
}
