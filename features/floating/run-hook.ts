/** Runs the program of the setting `floating-hook`. */
import { spawn } from 'node:child_process';

/** @limit services | time for `floating-hook` | weir ends the program, warns in `weir status`, and runs it again. */
const TIMEOUT_MS = 30_000;
const SHOWN = 200;
/** A process that the program has left running can keep its output open. */
const DRAIN_MS = 100;

export type HookAction = 'add' | 'remove';

/** Rejects with the reason and the last line of the error output. On timeout or abort, ends the program's process group. */
export function runHook(
  program: string,
  call: { action: HookAction; address: string; signal: AbortSignal },
  timeoutMs = TIMEOUT_MS,
): Promise<void> {
  const { action, address, signal } = call;
  const child = spawn(program, [action, address], {
    cwd: '/',
    detached: true,
    stdio: ['ignore', 'ignore', 'pipe'],
  });
  let [output, cause] = ['', ''];
  const end = (why: string): void => {
    cause = why;
    if (child.pid !== undefined && child.exitCode === null && child.signalCode === null)
      process.kill(-child.pid, 'SIGKILL');
  };
  const interrupt = (): void => end('was interrupted');
  const timer = setTimeout(end, timeoutMs, `did not end within ${timeoutMs / 1_000} s`);
  signal.addEventListener('abort', interrupt);
  child.stderr.on('data', (chunk: Buffer) => (output = (output + chunk.toString()).slice(-10 * SHOWN)));
  return new Promise<void>((resolve, reject) => {
    const fail = (what: string): void => {
      const line = (output.trim().split('\n').at(-1) ?? '').replace(/\p{Cc}+/gu, ' ').slice(0, SHOWN);
      reject(new Error(`${program} ${action} ${address} ${what}${line === '' ? '' : `: ${line}`}`));
    };
    child.on('error', ({ code }: NodeJS.ErrnoException) => fail(`cannot start (${code})`));
    child.on('exit', (code, ending) => {
      if (code === 0) resolve();
      else
        setTimeout(
          fail,
          DRAIN_MS,
          cause || (code === null ? `was ended by ${ending}` : `exited with code ${code}`),
        );
    });
  }).finally(() => {
    clearTimeout(timer);
    signal.removeEventListener('abort', interrupt);
  });
}
