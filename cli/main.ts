/**
 * Entry point of all `weir` commands except `agent` and `cleanup`. They are clients of the agent's API.
 *
 * Guarantees: the exit code is 0 for success, 1 for a failure or an unhealthy agent, and 2 for a wrong command line. An
 * error is one line on stderr. `-o json` prints the API's response as described in openapi.yaml.
 * Does not: access the kernel or the agent's files. Only `weir run` uses Docker, and has its exit codes.
 * Note: to start fast, load few modules, and from base/ only types.
 */
import type { Io } from './io.ts';
import { run } from './program.ts';
import { openScreen } from './screen.ts';

const interrupt = new AbortController();

async function readStdin(): Promise<string> {
  let text = '';
  for await (const chunk of process.stdin.setEncoding('utf8')) text += String(chunk);
  return text;
}

const io: Io = {
  out: (text) => void process.stdout.write(text),
  err: (text) => void process.stderr.write(text),
  env: process.env,
  readStdin,
  openStdin: () => process.stdin,
  openScreen: () =>
    process.stdout.isTTY && process.env['TERM'] !== 'dumb'
      ? openScreen(process.stdin, process.stdout)
      : undefined,
  interrupted: interrupt.signal,
};

// The reader has closed the pipe, as in `weir endpoint list | head -1`. That is not an error.
process.stdout.on('error', (error: NodeJS.ErrnoException) => {
  process.exit(error.code === 'EPIPE' ? 0 : 1);
});
for (const signal of ['SIGINT', 'SIGTERM'] as const) {
  process.once(signal, () => interrupt.abort());
}

process.exitCode = await run(process.argv.slice(2), io);
