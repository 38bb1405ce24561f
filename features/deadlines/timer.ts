/**
 * Ends the permissions of `--for` although the agent is killed, stopped or frozen. Only an agent can compute the rules
 * without them. So while a deadline is ahead, the agent keeps a small shell process, the timer, which outlives it. If no
 * other agent has started by the deadline, the timer runs `weir agent --once`. A frozen agent would keep its locks, so the
 * timer kills one that sends no heartbeat at the deadline.
 *
 * A file has the timer's process ID and the first deadline in Unix time, such as `4711 1798880400`. A timer ends when the
 * file no longer names it: the next agent has taken over, or `weir cleanup` has run.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { appendFileSync, rmSync } from 'node:fs';
import { replaceFile } from '../../base/core/index.ts';
import { lockFileOf } from './turn.ts';

const HEARTBEAT_MS = 5_000;

/**
 * Each line on the pipe is a heartbeat, and the pipe closes when the agent has ended. The script counts three waits instead
 * of one long one, because a paused machine lets one wait expire. `timeout` of BusyBox exits with 143. The pause after the
 * agent's end lets a service manager restart it first. A run that fails is repeated.
 */
const SCRIPT = `
file=$1; shift
is_current() { read -r timer deadline <"$file" && [ "$timer" = $$ ]; }
is_due() { [ "$(date +%s)" -ge "$deadline" ]; }
silent=0
while :; do
  timeout 10 sh -c 'read -r _'
  case $? in 0) silent=0 ;; 124 | 143) silent=$((silent + 1)) ;; *) break ;; esac
  if [ $silent -ge 3 ] && is_current && is_due; then
    kill -KILL $PPID
    logger -t weir 'killed the agent, which was frozen when a permission of --for had to end'
    break
  fi
done
while read -r _; do :; done
sleep 1
while is_current; do
  if is_due; then "$@" >"$file.log" 2>&1 || sleep 5; else sleep 1; fi
done`;

export class DeadlineTimer {
  readonly #file: string;
  readonly #command: readonly string[];
  readonly #deadlines = new Map<string, number>();
  #process: ChildProcess | undefined;
  #heartbeat: NodeJS.Timeout | undefined;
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
    clearInterval(this.#heartbeat);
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
      this.close();
      appendFileSync(lockFileOf(this.#file), '');
      this.#process = spawn('/bin/sh', ['-c', SCRIPT, 'weir-deadline', this.#file, ...this.#command], {
        stdio: ['pipe', 'ignore', 'ignore'],
        detached: true,
      });
      this.#process.on('error', () => undefined).unref(); // It has no ID after an error.
      const pipe = this.#process.stdin?.on('error', () => undefined); // The next `set` replaces a timer that has ended.
      this.#heartbeat = setInterval(() => pipe?.write('\n'), HEARTBEAT_MS).unref();
    }
    if (this.#process.pid === undefined) throw new Error('cannot start /bin/sh for the timer of --for');
    return this.#process.pid;
  }
}
