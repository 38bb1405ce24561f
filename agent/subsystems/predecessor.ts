/** Waits for the previous agent, which may still be stopping when the next one starts. */
import { setTimeout as sleep } from 'node:timers/promises';
import { HostError, monotonicClock } from '../../base/core/index.ts';

const TIMEOUT_MS = 3_000;
const RETRY_MS = 50;
const IN_USE = new Set(['STORE_LOCKED', 'SOCKET_IN_USE', 'DATAPATH_IN_USE']);

/** Calls `open` again for up to three seconds while another agent uses the resource. */
export async function afterPredecessor<T>(open: () => T | Promise<T>): Promise<T> {
  const deadline = monotonicClock.now() + TIMEOUT_MS;
  for (;;) {
    try {
      return await open();
    } catch (error) {
      const isInUse = error instanceof HostError && IN_USE.has(error.code);
      if (!isInUse || monotonicClock.now() > deadline) throw error;
      await sleep(RETRY_MS);
    }
  }
}
