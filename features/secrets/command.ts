/**
 * Runs the shell command of `weir secret set --from-command`, which prints a secret's value, such as a short-lived
 * token. renewals.ts repeats it to keep the value current. The command gets a fixed environment, and limits on its time
 * and output. No error contains the command or what it has printed, because either could contain a credential.
 */
import { homedir } from 'node:os';
import { runProgram, UserError } from '../../base/core/index.ts';
import { parseValue } from './change.ts';

/**
 * The command's time limit is below that of the API's clients, so that they get its error.
 * @limit secrets | time that the command of `weir secret set --from-command` may run | The command is ended, and the
 * secret keeps its previous value (SECRET_COMMAND_FAILED).
 */
const TIMEOUT_MS = 30_000;
const MAX_BYTES = 64 * 1024;
/** How long to keep reading after the command has exited, because a child process may hold its output open. */
const DRAIN_MS = 1_000;
const PATH = '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:/snap/bin';
/** The exit code of a shell that does not find a program. */
const NOT_FOUND = 127;

/** Resolves to the value that a command prints. Rejects with UserError SECRET_COMMAND_FAILED. */
export type CommandRunner = (command: string, signal: AbortSignal) => Promise<string>;

/**
 * @error SECRET_COMMAND_FAILED The shell command of [`weir secret set --from-command`](secrets.md#renew-a-token) has
 * failed, has taken too long, or has printed no valid value. The secret is unchanged. weir shows none of the command's
 * output, so run it by hand as the message describes. The [managed plugin](plugin.md) cannot run such commands at all.
 */
export function commandFailed(message: string, hint: string): UserError {
  return new UserError('SECRET_COMMAND_FAILED', message, { hint });
}

function failed(what: string): UserError {
  const trial = `sudo env -i -C / HOME=${homedir()} PATH=${PATH} sh -c COMMAND`;
  return commandFailed(
    `the command ${what}`,
    `weir shows none of its output; try it with ${trial}; if that works, see weir help systemd`,
  );
}

/**
 * Returns the command's environment, which is the same at `weir secret set` and after a reboot. The agent's other
 * variables are left out, because they can contain credentials.
 */
function environment(): NodeJS.ProcessEnv {
  const proxies = Object.entries(process.env).filter(([name]) => /^(https?|no)_proxy$/i.test(name));
  return { ...Object.fromEntries(proxies), PATH, HOME: homedir(), LANG: 'C.UTF-8' };
}

/** Runs a command as `CommandRunner` describes. It ends the command's process group before the promise settles. */
export async function runCommand(
  command: string,
  signal: AbortSignal,
  timeoutMs = TIMEOUT_MS,
): Promise<string> {
  const chunks: Buffer[] = [];
  let size = 0;
  const onOutput = (chunk: Buffer): string | void => {
    size += chunk.length;
    if (size > MAX_BYTES) return `printed more than ${MAX_BYTES / 1024} KiB`;
    chunks.push(chunk);
  };
  const options = { signal, timeoutMs, env: environment(), drainMs: DRAIN_MS, onOutput };
  const failure = await runProgram('/bin/sh', ['-c', command], { ...options, output: 'stdout' });
  if (failure?.exitCode === NOT_FOUND)
    throw failed(`${failure.text}: a program was not found in the agent's PATH`);
  if (failure !== undefined) throw failed(failure.text);
  try {
    return parseValue(Buffer.concat(chunks).toString());
  } catch (error) {
    throw failed(`printed no valid value: ${(error as Error).message}`);
  }
}
