/**
 * Ends the permissions of `--for` although the agent is killed, stopped or frozen. Only an agent can compute the rules
 * without them. So while a deadline is ahead, the agent keeps a small shell process, the timer, which outlives it. If no
 * other agent has started by the deadline, the timer runs `weir agent --once`. A frozen agent would keep its locks, so the
 * timer kills one that sends no heartbeat at the deadline. In the managed plugin that is its only job: it ends with the agent,
 * and Docker restarts the plugin.
 *
 * A file has the timer's process ID and the first deadline in Unix time, such as `4711 1798880400`. A timer ends when the
 * file no longer names it: the next agent has taken over, or `weir cleanup` has run.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { appendFileSync, rmSync, writeFileSync } from 'node:fs';
import { replaceFile } from '../../base/core/index.ts';
import { lockFileOf } from './turn.ts';

const HEARTBEAT_MS = 5_000;
/** The plugin has no /bin/sh. scripts/plugin-build puts the timer's commands into this folder. */
const PLUGIN_PATH = '/opt/weir/timer';
/** The cgroup of systemd itself. Unlike the root cgroup, it also accepts processes in a system container. */
const NEVER_FROZEN = '/sys/fs/cgroup/init.scope/cgroup.procs';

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
read -r _
while :; do
  timeout 10 sh -c 'read -r _'
  case $? in 0) silent=0 ;; 124 | 143) silent=$((silent + 1)) ;; *) break ;; esac
  if [ $silent -ge 3 ] && is_current && is_due; then
    logger -s -t weir 'killing the agent, which is frozen while a permission of --for has to end' &
    sleep 1
    kill -KILL $PPID
    break
  fi
done
while read -r _; do :; done
sleep 1
while is_current; do
  if is_due; then "$@" >"$file.log" 2>&1 || sleep 5; else sleep 1; fi
done`;

/** Moves a process out of the agent's unit, so that `systemctl freeze` and `systemctl kill` do not reach it. */
function leaveUnit(processId: number): void {
  if (process.env['INVOCATION_ID'] === undefined) return;
  try {
    writeFileSync(NEVER_FROZEN, String(processId), { flag: 'r+' });
  } catch {
    // Without cgroup v2, systemd cannot freeze a unit.
  }
}

function startShell(words: readonly string[], outlivesAgent: boolean): ChildProcess {
  // The plugin has no system log, but dockerd logs its standard error.
  const child = spawn(outlivesAgent ? '/bin/sh' : 'sh', ['-c', SCRIPT, 'weir-deadline', ...words], {
    stdio: ['pipe', 'ignore', outlivesAgent ? 'ignore' : 'inherit'],
    env: outlivesAgent ? process.env : { ...process.env, PATH: `${PLUGIN_PATH}:${process.env['PATH']}` },
    detached: true,
  });
  child.on('error', () => undefined).unref(); // It has no ID after an error.
  child.stdin?.on('error', () => undefined); // The next `set` replaces a timer that has ended.
  if (child.pid !== undefined) leaveUnit(child.pid);
  child.stdin?.write('\n'); // The script waits for this line, because a process that it started earlier would stay in the unit.
  return child;
}

export class DeadlineTimer {
  /** False in the managed plugin, whose processes all end with its agent. */
  readonly outlivesAgent: boolean;
  readonly #file: string;
  readonly #command: readonly string[];
  readonly #deadlines = new Map<string, number>();
  #process: ChildProcess | undefined;
  #heartbeat: NodeJS.Timeout | undefined;
  /** The content of the file; empty if there is none, and undefined while it is an earlier agent's. */
  #written: string | undefined;

  constructor(file: string, command: readonly string[], outlivesAgent = true) {
    this.outlivesAgent = outlivesAgent;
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
      this.#process = startShell([this.#file, ...this.#command], this.outlivesAgent);
      const pipe = this.#process.stdin;
      this.#heartbeat = setInterval(() => pipe?.write('\n'), HEARTBEAT_MS).unref();
    }
    if (this.#process.pid === undefined) throw new Error('cannot start /bin/sh for the timer of --for');
    return this.#process.pid;
  }
}
