/** Entry point of the thread that answers systemd's watchdog while the agent's event loop is busy (watchdog.ts). */
import { readFileSync } from 'node:fs';
import { workerData } from 'node:worker_threads';
import { BusyLoop, KEEP_ALIVE, KEEP_ALIVE_MS, sendToManager, type ThreadData } from './watchdog-state.ts';

/** The time without a message after which systemd kills the agent. */
const TIMEOUT_US = 5_000_000;

const { socket, turns } = workerData as ThreadData;
const loop = new BusyLoop();
const readStat = (): string => readFileSync(`/proc/self/task/${process.pid}/stat`, 'utf8');

sendToManager(socket, `WATCHDOG_USEC=${TIMEOUT_US}`);
setInterval(() => {
  if (loop.isBusy(Atomics.load(turns, 0), readStat)) sendToManager(socket, KEEP_ALIVE);
}, KEEP_ALIVE_MS);
