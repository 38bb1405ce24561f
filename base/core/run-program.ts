/** Runs a program that a user has configured, in a process group of its own and for a limited time. */
import { spawn } from 'node:child_process';

export interface ProgramOptions {
  signal: AbortSignal;
  timeoutMs: number;
  env?: NodeJS.ProcessEnv;
  /** The one output that is read. */
  output: 'stdout' | 'stderr';
  /** Gets each piece of it. Returns why the program has to end, if it has to. */
  onOutput: (chunk: Buffer) => string | void;
  /** Time for the rest of the output after the exit. A process that the program has left running can keep it open. */
  drainMs: number;
  /** Whether such processes go on after the program has ended by itself. */
  keepsChildren?: boolean;
}

/** Resolves to undefined if the program succeeds, and otherwise to words that continue "The program …". */
export async function runProgram(
  program: string,
  args: readonly string[],
  options: ProgramOptions,
): Promise<string | undefined> {
  const { signal, timeoutMs, env = process.env, output, onOutput, drainMs, keepsChildren } = options;
  if (signal.aborted) return 'was interrupted';
  const stdio = ['stdin', 'stdout', 'stderr'].map((name) => (name === output ? 'pipe' : 'ignore'));
  const child = spawn(program, args, { cwd: '/', env, detached: true, stdio });
  let end = (_failure?: string): void => {};
  const ended = new Promise<string | undefined>((resolve) => (end = resolve));
  const interrupt = (): void => end('was interrupted');
  let timer = setTimeout(end, timeoutMs, `did not end within ${timeoutMs / 1000} s`);
  signal.addEventListener('abort', interrupt);
  child[output]?.on('data', (chunk: Buffer) => {
    const failure = onOutput(chunk);
    if (typeof failure === 'string') end(failure);
  });
  child.on('error', ({ code }: NodeJS.ErrnoException) => end(`cannot start (${code})`));
  child.on('exit', (code, ending) => {
    const failure = code === null ? `was ended by ${ending}` : `exited with code ${code}`;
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
    // all its processes have ended
  }
}
