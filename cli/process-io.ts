/**
 * The real implementation of `Io`, the interface through which `weir` commands print, read their input and notice
 * Ctrl-C. It uses the streams, the environment and the signals of this process.
 */
import { type Io, openScreen } from '../base/command/index.ts';

async function readStdin(): Promise<string> {
  let text = '';
  for await (const chunk of process.stdin.setEncoding('utf8')) text += String(chunk);
  return text;
}

/** Returns standard output. It is opened only at its first use, because `weir run` leaves it to Docker. */
function stdout(): NodeJS.WriteStream {
  // The reader has closed the pipe, as in `weir endpoint list | head -1`. That is not an error.
  const end = (error: NodeJS.ErrnoException): void => process.exit(error.code === 'EPIPE' ? 0 : 1);
  if (process.stdout.listenerCount('error') === 0) process.stdout.on('error', end);
  return process.stdout;
}

function isTerminal(): boolean {
  return stdout().isTTY && process.env['TERM'] !== 'dumb';
}

export function processIo(): Io {
  const interrupt = new AbortController();
  for (const signal of ['SIGINT', 'SIGTERM'] as const) process.once(signal, () => interrupt.abort());
  return {
    out: (text) => void stdout().write(text),
    err: (text) => void process.stderr.write(text),
    env: process.env,
    readStdin,
    openStdin: () => process.stdin,
    openScreen: () => (isTerminal() ? openScreen(process.stdin, stdout()) : undefined),
    // A serial console reports a size of 0.
    terminalSize: () =>
      isTerminal() ? { columns: stdout().columns || 80, rows: stdout().rows || 24 } : undefined,
    interrupted: interrupt.signal,
  };
}
