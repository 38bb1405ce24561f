/**
 * Runs a program that a user has configured, such as the hook of a floating address or the command that prints a
 * secret. The program gets a time limit, and a process group of its own, so that its child processes can be killed with
 * it.
 */
import { spawn } from 'node:child_process';

export interface ProgramOptions {
  signal: AbortSignal;
  timeoutMs: number;
  env?: NodeJS.ProcessEnv;
  /** The output stream to read. The other one is discarded. */
  output: 'stdout' | 'stderr';
  /** Called with each chunk of the output. It can return a reason to end the program. */
  onOutput: (chunk: Buffer) => string | void;
  /** The time to wait for more output after the exit. A child process that is still running can keep the stream open. */
  drainMs: number;
  /** Whether child processes keep running after the program has exited by itself. By default, they are killed. */
  keepsChildren?: boolean;
}

export interface ProgramFailure {
  /** Words that continue "The program …", such as "exited with code 3". */
  text: string;
  /** Set if the failure is that the program has exited with this code. */
  exitCode?: number;
}

/** Resolves to undefined if the program succeeds, and otherwise to its failure. */
export async function runProgram(
  program: string,
  args: readonly string[],
  options: ProgramOptions,
): Promise<ProgramFailure | undefined> {
  const { signal, timeoutMs, env = process.env, output, onOutput, drainMs, keepsChildren } = options;
  if (signal.aborted) return { text: 'was interrupted' };
  const stdio = ['stdin', 'stdout', 'stderr'].map((name) => (name === output ? 'pipe' : 'ignore'));
  const child = spawn(program, args, { cwd: '/', env, detached: true, stdio });
  let end = (_failure?: ProgramFailure): void => {};
  const ended = new Promise<ProgramFailure | undefined>((resolve) => (end = resolve));
  const interrupt = (): void => end({ text: 'was interrupted' });
  let timer = setTimeout(end, timeoutMs, { text: `did not end within ${timeoutMs / 1000} s` });
  signal.addEventListener('abort', interrupt);
  child[output]?.on('data', (chunk: Buffer) => {
    const failure = onOutput(chunk);
    if (typeof failure === 'string') end({ text: failure });
  });
  child.on('error', ({ code }: NodeJS.ErrnoException) => end({ text: `cannot start (${code})` }));
  child.on('exit', (code, ending) => {
    const failure =
      code === null
        ? { text: `was ended by ${ending}` }
        : { text: `exited with code ${code}`, exitCode: code };
    const finish = (): void => end(code === 0 ? undefined : failure);
    clearTimeout(timer);
    timer = setTimeout(finish, drainMs);
    child.on('close', finish);
  });
  const failure = await ended;
  clearTimeout(timer);
  signal.removeEventListener('abort', interrupt);
  if (keepsChildren && (child.exitCode !== null || child.signalCode !== null)) return failure;
  child[output]?.destroy();
  killGroup(child.pid);
  return failure;
}

function killGroup(pid: number | undefined): void {
  try {
    if (pid !== undefined) process.kill(-pid, 'SIGKILL');
  } catch {
    // the group has no process left
  }
}
