/**
 * Delays containers that start right after the agent, until this host has the present state of the cluster: the policy may
 * have changed while it was off. If the shared store does not answer, they start with the last known state.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { monotonicClock } from '../../../base/core/index.ts';
import type { Log } from '../../../base/core/index.ts';

/** Enough for this host's member of etcd to start and to find the others. */
const TIMEOUT_MS = 10_000;
const CHECK_MS = 10;

/** Returns a function that waits for the condition, but at most until ten seconds from now. */
export function catchingUp(isDone: () => boolean, log: Log): () => Promise<void> {
  const end = monotonicClock.now() + TIMEOUT_MS;
  let waiting: Promise<void> | undefined;
  const wait = async (): Promise<void> => {
    while (!isDone() && monotonicClock.now() < end) await sleep(CHECK_MS);
    if (!isDone()) log.warn('containers start with the last known policy: the shared store does not answer');
  };
  return () => (waiting ??= wait());
}
