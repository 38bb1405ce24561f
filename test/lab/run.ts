/** Runs commands for the lab and collects their output. Kills them on timeout. */
import { spawn } from 'node:child_process';
import type { ChildProcess, StdioOptions } from 'node:child_process';

export interface Result {
  /** Exit code; 128 + n after signal n; -1 on timeout. */
  code: number;
  stdout: string;
  stderr: string;
}

export interface RunOptions {
  timeoutMs?: number;
  env?: Record<string, string>;
  input?: string;
}

const SIGNAL: Partial<Record<NodeJS.Signals, number>> = { SIGINT: 130, SIGKILL: 137, SIGTERM: 143 };

/** Runs a command until it ends. Does not reject for its exit code. */
export async function attempt(command: string[], options: RunOptions = {}): Promise<Result> {
  const child = spawn(command[0] ?? '', command.slice(1), { env: { ...process.env, ...options.env } });
  let timedOut = false;
  const timer = setTimeout(() => {
    timedOut = true;
    child.kill('SIGKILL');
    child.stdout.destroy(); // children of the command can keep the other end open
    child.stderr.destroy();
  }, options.timeoutMs ?? 180_000);
  const texts = { stdout: '', stderr: '' };
  child.stdout.on('data', (chunk: Buffer) => (texts.stdout += chunk.toString()));
  child.stderr.on('data', (chunk: Buffer) => (texts.stderr += chunk.toString()));
  child.stdin.on('error', () => undefined); // the command may not read its input
  child.stdin.end(options.input ?? '');
  const code = await exitCode(child);
  clearTimeout(timer);
  return { code: timedOut ? -1 : code, ...texts };
}

/** Runs a command and returns its trimmed standard output. Rejects if the exit code is not 0. */
export async function run(command: string[], options: RunOptions = {}): Promise<string> {
  return outputOf(command, await attempt(command, options));
}

/** Returns the trimmed standard output. Throws if the exit code is not 0. */
export function outputOf(command: string[], result: Result): string {
  if (result.code === 0) return result.stdout.trim();
  const said = `${result.stdout}${result.stderr}`.trim();
  throw new Error(
    `${command.join(' ')}: ${result.code === -1 ? 'took too long' : `exit code ${result.code}`}: ${said}`,
  );
}

/** Starts a command that the kernel kills when this process ends. */
export function background(command: string[], stdio: StdioOptions = 'pipe'): ChildProcess {
  return spawn('setpriv', ['--pdeathsig', 'KILL', ...command], { stdio });
}

/** Resolves to the exit code when the process has ended and its output was read. */
export function exitCode(child: ChildProcess): Promise<number> {
  const codeOf = (code: number | null, signal: NodeJS.Signals | null): number =>
    code ?? (signal === null ? 1 : (SIGNAL[signal] ?? 128));
  if (child.exitCode !== null || child.signalCode !== null) {
    return Promise.resolve(codeOf(child.exitCode, child.signalCode));
  }
  return new Promise((resolve, reject) => {
    child.once('error', reject);
    child.once('close', (code, signal) => resolve(codeOf(code, signal)));
  });
}

export function sleep(milliseconds: number): Promise<void> {
  return new Promise((resolve) => {
    setTimeout(resolve, milliseconds);
  });
}

/**
 * Repeats `ask` until the result is neither undefined nor false. Rejects with `what` on timeout. Pauses longer than `ask`
 * takes, because it often starts processes, and other tests need the CPU, too.
 */
export async function until<T>(
  what: string,
  ask: () => Promise<T | undefined | false>,
  timeoutMs = 60_000,
): Promise<T> {
  const deadline = Date.now() + timeoutMs;
  for (;;) {
    const asked = Date.now();
    const answer = await ask();
    if (answer !== undefined && answer !== false) return answer;
    if (Date.now() > deadline) throw new Error(`timeout after ${timeoutMs} ms: ${what}`);
    await sleep(Math.min(500, Math.max(50, 2 * (Date.now() - asked))));
  }
}
