/** Runs the command of `--from-command`. No error contains the command or what it has printed. */
import { type ChildProcess, spawn } from 'node:child_process';
import { homedir } from 'node:os';
import { UserError } from '../../base/core/index.ts';
import { parseValue } from './change.ts';

/**
 * Less than a client of the API waits.
 * @limit secrets | time for `--from-command` | The former value stays (SECRET_COMMAND_FAILED).
 */
const TIMEOUT_MS = 30_000;
const MAX_BYTES = 64 * 1024;
/** A program that the command has left running can keep its output open. */
const DRAIN_MS = 1_000;
const PATH = '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:/snap/bin';
const NOT_FOUND = 127;

/** Resolves to the value that a command prints. Rejects with UserError SECRET_COMMAND_FAILED. */
export type CommandRunner = (command: string, signal: AbortSignal) => Promise<string>;

export function commandFailed(message: string, hint: string): UserError {
  return new UserError('SECRET_COMMAND_FAILED', message, { hint });
}

function failed(what: string): UserError {
  const trial = `sudo env -i -C / HOME=${homedir()} PATH=${PATH} sh -c COMMAND`;
  return commandFailed(`the command ${what}`, `weir shows none of its output; try it with ${trial}`);
}

/** The same at `weir secret set` and after a reboot. The agent's other variables can contain credentials. */
function environment(): NodeJS.ProcessEnv {
  const proxies = Object.entries(process.env).filter(([name]) => /^(https?|no)_proxy$/i.test(name));
  return { ...Object.fromEntries(proxies), PATH, HOME: homedir(), LANG: 'C.UTF-8' };
}

/** A `CommandRunner`. It ends the command's process group before it settles. */
export async function runCommand(
  command: string,
  signal: AbortSignal,
  timeoutMs = TIMEOUT_MS,
): Promise<string> {
  if (signal.aborted) throw failed('was interrupted');
  const child = spawn('/bin/sh', ['-c', command], {
    cwd: '/',
    env: environment(),
    detached: true,
    stdio: ['ignore', 'pipe', 'ignore'],
  });
  const output = await outputOf(child, signal, timeoutMs);
  try {
    return parseValue(output);
  } catch (error) {
    throw failed(`printed no valid value: ${(error as Error).message}`);
  }
}

function outputOf(child: ChildProcess, signal: AbortSignal, timeoutMs: number): Promise<string> {
  let [resolve, reject] = [(_: string): void => {}, (_: Error): void => {}];
  const promise = new Promise<string>((...settle) => ([resolve, reject] = settle));
  const chunks: Buffer[] = [];
  let size = 0;
  const interrupt = (): void => reject(failed('was interrupted'));
  const finish = (): void => resolve(Buffer.concat(chunks).toString());
  let timer = setTimeout(() => reject(failed(`did not end within ${timeoutMs / 1000} s`)), timeoutMs);
  signal.addEventListener('abort', interrupt);
  child.on('error', ({ code }: NodeJS.ErrnoException) => reject(failed(`cannot start: ${code}`)));
  child.stdout?.on('data', (chunk: Buffer) => {
    size += chunk.length;
    if (size > MAX_BYTES) reject(failed(`printed more than ${MAX_BYTES / 1024} KiB`));
    else chunks.push(chunk);
  });
  child.on('exit', (code, ending) => {
    if (code !== 0) return reject(failed(endText(code, ending)));
    clearTimeout(timer);
    timer = setTimeout(finish, DRAIN_MS);
    child.on('close', finish);
  });
  return promise.finally(() => {
    clearTimeout(timer);
    signal.removeEventListener('abort', interrupt);
    child.stdout?.destroy();
    killGroup(child);
  });
}

function endText(code: number | null, signal: string | null): string {
  if (code === null) return `was ended by ${signal}`;
  return `exited with code ${code}${code === NOT_FOUND ? ": a program was not found in the agent's PATH" : ''}`;
}

function killGroup({ pid }: ChildProcess): void {
  try {
    if (pid !== undefined) process.kill(-pid, 'SIGKILL');
  } catch {
    // all its processes have ended
  }
}
