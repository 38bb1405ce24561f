/**
 * Lets systemd replace an agent that hangs. The unit has `WatchdogSec=`, so systemd kills the agent when its keep-alive
 * messages end (sd_notify(3)).
 *
 * The event loop sends one each second, so they end if the process is stopped or waits in a system call. But they would
 * also end while the agent compiles a large policy, and the next agent would have the same work. So a second thread sends
 * them for an event loop that is busy (watchdog-thread.ts).
 */
import { Worker } from 'node:worker_threads';
import { describeError, type Log, type Supervisor } from '../base/core/index.ts';
import { connectToServiceManager } from '../base/kernel/index.ts';
import { KEEP_ALIVE, KEEP_ALIVE_MS, sendToManager, type ThreadData } from './watchdog-state.ts';

export interface Watchdog {
  /** Starts the thread, which shortens the unit's timeout to seconds. That one has to cover the start on a slow machine. */
  tighten(): void;
}

/** Starts the messages. Returns undefined unless a service manager expects them from this process. Throws KernelError. */
export function startWatchdog(supervisor: Supervisor, log: Log): Watchdog | undefined {
  const { NOTIFY_SOCKET, WATCHDOG_PID } = process.env;
  if (NOTIFY_SOCKET === undefined || Number(WATCHDOG_PID) !== process.pid) return undefined;
  const workerData: ThreadData = {
    socket: connectToServiceManager(NOTIFY_SOCKET),
    turns: new Int32Array(new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT)),
  };
  const run = (): void => {
    Atomics.add(workerData.turns, 0, 1);
    sendToManager(workerData.socket, KEEP_ALIVE);
  };
  supervisor.start({ name: "answer systemd's watchdog", everyMs: KEEP_ALIVE_MS, run });
  return {
    tighten: () =>
      new Worker(new URL('./watchdog-thread.js', import.meta.url), { workerData })
        .on('error', (error) =>
          log.error("the watchdog's thread has failed", { reason: describeError(error) }),
        )
        .unref(),
  };
}
