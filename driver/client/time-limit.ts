import { setMaxListeners } from 'node:events';

/**
 * Runs a task with a signal that aborts after `ms`, or with `parent`. Does not use AbortSignal.timeout and
 * AbortSignal.any: their timer does not keep the process alive.
 */
export async function withinMs<T>(
  ms: number,
  task: (signal: AbortSignal) => Promise<T>,
  parent?: AbortSignal,
): Promise<T> {
  const limit = new AbortController();
  setMaxListeners(0, limit.signal); // a task may request all networks at once, with a listener for each
  const timer = setTimeout(() => limit.abort(new Error(`no answer within ${ms} ms`)), ms);
  const stop = (): void => limit.abort(parent?.reason);
  if (parent?.aborted === true) stop();
  parent?.addEventListener('abort', stop, { once: true });
  try {
    return await task(limit.signal);
  } finally {
    clearTimeout(timer);
    parent?.removeEventListener('abort', stop);
  }
}
