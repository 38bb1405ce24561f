/**
 * Checks the health of the addresses that `weir service create --backend` names, so that a service sends no connections
 * to a machine that is down. One background task probes all these "fixed" backends every two seconds, with a TCP
 * connection or an HTTP request. Containers are not probed here, because Docker runs their health checks.
 */
import { connect } from 'node:net';
import { http } from '../../base/core/index.ts';
import type { TaskOptions } from '../../base/core/index.ts';
import type { ServiceRegistry } from './registry.ts';

type FixedBackend = ReturnType<ServiceRegistry['fixedBackends']>[number];

const INTERVAL_MS = 2_000;
const TIMEOUT_MS = 1_000;
/** Failures in a row until a backend is unhealthy. One success makes it healthy again. */
const MAX_FAILURES = 2;

/** Returns the task. Its name appears in the log and in `weir status` only if the task itself fails. */
export function checkBackends(
  registry: Pick<ServiceRegistry, 'fixedBackends' | 'setCheckState'>,
): TaskOptions {
  const failures = new Map<string, number>();
  const check = async (backend: FixedBackend, signal: AbortSignal): Promise<void> => {
    const isHealthy = await probe(backend);
    if (signal.aborted) return;
    const failed = isHealthy ? 0 : (failures.get(backend.key) ?? 0) + 1;
    failures.set(backend.key, failed);
    if (failed === 0) registry.setCheckState(backend.key, 'healthy');
    else if (failed >= MAX_FAILURES) registry.setCheckState(backend.key, 'unhealthy');
  };
  const run = async (signal: AbortSignal): Promise<void> => {
    const backends = registry.fixedBackends();
    const keys = new Set(backends.map(({ key }) => key));
    for (const key of failures.keys()) if (!keys.has(key)) failures.delete(key);
    await Promise.all(backends.map((backend) => check(backend, signal)));
  };
  return { name: 'check backends of services', everyMs: INTERVAL_MS, run };
}

/** Resolves to whether the backend answers in time. Never rejects. */
export function probe(
  { check, address, port }: Omit<FixedBackend, 'key'>,
  timeout = TIMEOUT_MS,
): Promise<boolean> {
  if (check === 'none') return Promise.resolve(true);
  return new Promise<boolean>((resolve) => {
    const connection =
      check === 'tcp'
        ? connect({ host: address, port }, () => finish(true))
        : http.get(
            { host: address, port, path: check.slice('http:'.length), agent: false },
            ({ statusCode = 0 }) => finish(statusCode >= 200 && statusCode < 400),
          );
    const timer = setTimeout(() => finish(false), timeout);
    const finish = (isHealthy: boolean): void => {
      clearTimeout(timer);
      connection.destroy();
      resolve(isHealthy);
    };
    connection.on('error', () => finish(false));
  }).catch(() => false); // Node has refused to build the request.
}
