/**
 * Ends the permissions of `--for` in time although the agent is killed or stopped. Only an agent can compute the rules
 * without them. So while a deadline is ahead, the agent keeps a small shell process, the timer, which outlives it. If no
 * other agent has started by the deadline, the timer runs `weir agent --once`.
 *
 * A file has the timer's process ID and the first deadline in Unix time, such as `4711 1798880400`. A timer ends when the
 * file no longer names it: the next agent has taken over, or `weir cleanup` has run.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { appendFileSync, rmSync } from 'node:fs';
import { replaceFile } from '../../base/core/index.ts';
import { lockFileOf } from './turn.ts';

/**
 * The first `read` returns when the agent has ended, which closes the pipe. The pause after it lets a service manager
 * restart the agent first. A run that fails is repeated.
 */
const SCRIPT = `
file=$1; shift
read -r _; sleep 1
while read -r timer deadline <"$file" && [ "$timer" = $$ ]; do
  if [ "$(date +%s)" -lt "$deadline" ]; then sleep 1; else "$@" >"$file.log" 2>&1 || sleep 5; fi
done`;

export class DeadlineTimer {
  readonly #file: string;
  readonly #command: readonly string[];
  readonly #deadlines = new Map<string, number>();
  #process: ChildProcess | undefined;
  /** The content of the file; empty if there is none, and undefined while it is an earlier agent's. */
  #written: string | undefined;

  constructor(file: string, command: readonly string[]) {
    this.#file = file;
    this.#command = command;
  }

  /** Sets the first deadline of one kind of permission, in milliseconds; Infinity for none. Throws if the disk fails. */
  set(kind: string, time: number): void {
    this.#deadlines.set(kind, time);
    const first = Math.min(...this.#deadlines.values());
    const content = first === Infinity ? '' : `${this.#processId()} ${Math.ceil(first / 1_000)}\n`;
    if (content === this.#written) return;
    if (content === '') this.#cancel();
    else replaceFile(this.#file, content);
    this.#written = content;
  }

  /** Tells the timer that this agent has ended. */
  close(): void {
    this.#process?.stdin?.destroy();
    this.#process = undefined;
  }

  #cancel(): void {
    rmSync(this.#file, { force: true });
    this.#process?.kill('SIGKILL');
    this.close();
  }

  /** Starts the timer unless it runs. */
  #processId(): number {
    if (this.#process?.pid === undefined || (this.#process.exitCode ?? this.#process.signalCode) !== null) {
      appendFileSync(lockFileOf(this.#file), '');
      this.#process = spawn('/bin/sh', ['-c', SCRIPT, 'weir-deadline', this.#file, ...this.#command], {
        stdio: ['pipe', 'ignore', 'ignore'],
        detached: true,
      });
      this.#process.on('error', () => undefined).unref(); // It has no ID after an error.
    }
    if (this.#process.pid === undefined) throw new Error('cannot start /bin/sh for the timer of --for');
    return this.#process.pid;
  }
}
