/**
 * Runs the user's program that moves a floating address (a service's IP address) between hosts, typically through a
 * cloud's API. The setting `floating-hook` names the program, which gets the action and the address as arguments, as in
 * "add 192.168.1.240". This file makes one call, with a time limit and a readable error. hook-announcer.ts decides when
 * to call.
 */
import { runProgram } from '../../base/core/index.ts';

/**
 * @limit services | time for one run of the program in the setting `floating-hook`, which moves a floating address |
 * weir ends the program, warns in `weir status`, and runs it again.
 */
const TIMEOUT_MS = 30_000;
/** The number of characters of its error output that a message shows. */
const SHOWN = 200;

/** The time to wait for more output after the exit. The program may leave a child running, which keeps the stream open. */
const DRAIN_MS = 100;

export type HookAction = 'add' | 'remove';

/** Rejects with the reason and the last line of the error output. On timeout or abort, ends the program's process group. */
export async function runHook(
  program: string,
  call: { action: HookAction; address: string; signal: AbortSignal },
  timeoutMs = TIMEOUT_MS,
): Promise<void> {
  const { action, address, signal } = call;
  let errors = '';
  const onOutput = (chunk: Buffer): void => void (errors = (errors + chunk.toString()).slice(-10 * SHOWN));
  const options = { signal, timeoutMs, onOutput, drainMs: DRAIN_MS, keepsChildren: true };
  const failure = await runProgram(program, [action, address], { ...options, output: 'stderr' });
  if (failure === undefined) return;
  const line = (errors.trim().split('\n').at(-1) ?? '').replace(/\p{Cc}+/gu, ' ').slice(0, SHOWN);
  throw new Error(`${program} ${action} ${address} ${failure.text}${line === '' ? '' : `: ${line}`}`);
}
