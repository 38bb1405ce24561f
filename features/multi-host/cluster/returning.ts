/**
 * Brings back a temporary host that the cluster has evicted for its silence, as after a long outage of the network. Nobody
 * runs its start script again then, so the host keeps its lasting token, and joins with that by itself. The cluster admits
 * it only if silence was the cause: a host that an operator has evicted, or that was replaced, stays out.
 *
 * Other hosts may have got the addresses of its containers meanwhile. Such a container reaches no other host until it has
 * a new address, so it is restarted.
 */
import { type api, describeError, type Log, type TaskOptions, UserError } from '../../../base/core/index.ts';
import type { Store } from '../../../base/kvstore/index.ts';
import type { DockerClient } from '../../../driver/index.ts';

/** The key of the request in this host's own store. The API hides the values below `trust/`. */
const REQUEST = 'trust/join-request';
const MAX_RETRY_MS = 10_000;

/** Stores the request with which this host returns; without one, it does not. */
export async function keepRequest(store: Store, request?: api.JoinRequest): Promise<void> {
  await (request === undefined ? store.delete(REQUEST) : store.put(REQUEST, request));
}

interface ReturnOptions {
  store: Store;
  log: Log;
  wasEvicted: () => Promise<boolean>;
  join: (request: api.JoinRequest) => Promise<unknown>;
}

/** Returns the task of a host that is in no cluster. It fails, and so is repeated, while the cluster does not answer. */
export function returnTask({ store, log, wasEvicted, join }: ReturnOptions): TaskOptions {
  const run = async (): Promise<void> => {
    const request = (await store.get(REQUEST))?.value as api.JoinRequest | undefined;
    if (request === undefined) return;
    try {
      if (await wasEvicted()) return void (await join(request));
    } catch (error) {
      if (!(error instanceof UserError) || error.code === 'JOIN_PENDING') throw error;
      log.warn('this host cannot join its cluster again', { reason: describeError(error) });
    }
    await keepRequest(store);
  };
  return { name: 'join the cluster again', run, maxRetryMs: MAX_RETRY_MS };
}

/** Returns a function that restarts a container for a new address. It does so once, and `weir status` names those that remain. */
export function readdressing(
  docker: Pick<DockerClient, 'restartForAddress'>,
  log: Log,
): (container: string) => void {
  const tried = new Set<string>();
  return (container) => {
    if (tried.has(container)) return;
    tried.add(container);
    docker.restartForAddress(container).then(
      (isDone) =>
        isDone && log.warn('restarted a container whose address another host has got', { container }),
      (error: unknown) => log.warn('cannot restart a container', { container, reason: describeError(error) }),
    );
  };
}
