/**
 * A background task that frees the addresses and pools that weir's address management (IPAM) has allocated, but Docker
 * no longer uses. Such leaks remain after a crash between two of Docker's calls, or if a release failed because the
 * disk was full. Without this task, no container or network could get them again.
 */
import type { Log, TaskOptions } from '../../base/core/index.ts';
import { withinMs } from './time-limit.ts';
import type { DockerClient } from './docker-client.ts';
import type { Endpoints } from '../../network/endpoint/index.ts';
import type { Ipam } from '../../ipam/index.ts';

/** Docker repeats a call that a restart interrupted for about 15 s. Until then the call's address looks unused. */
const GRACE_MS = 20_000;
const RETRY_MS = 5_000;
const AGAIN_MS = 60_000;
const REQUEST_MS = 10_000;

export interface LostAddressesOptions {
  docker: Pick<DockerClient, 'snapshot'>;
  ipam: Pick<Ipam, 'reconcile' | 'hasUnconfirmed'>;
  endpoints: Pick<Endpoints, 'list'>;
  /** Returns whether this host has Docker. Default: true. */
  hasDocker?: () => boolean;
  log: Log;
}

/**
 * Returns the task. It runs first when Docker's retries are over, then every minute while there are unconfirmed
 * addresses: those that IPAM has marked as possible leaks, as after a restart, and has yet to check against Docker.
 */
export function releaseLostAddresses(options: LostAddressesOptions): TaskOptions {
  const { docker, ipam, endpoints, log, hasDocker = () => true } = options;
  const run = async (signal: AbortSignal): Promise<void> => {
    if (!ipam.hasUnconfirmed || !hasDocker()) return;
    const takeSnapshot = (limit: AbortSignal): ReturnType<typeof docker.snapshot> => docker.snapshot(limit);
    const { subnets, addresses } = await withinMs(REQUEST_MS, takeSnapshot, signal);
    // Docker does not list the addresses of other runtimes' containers, so those of all of weir's endpoints count as
    // used.
    const endpointAddresses = endpoints.list().flatMap(({ ipv4, ipv6 }) => [ipv4, ipv6].filter(Boolean));
    const released = await ipam.reconcile({ subnets, addresses: [...addresses, ...endpointAddresses] });
    if (released.addresses.length + released.subnets.length > 0)
      log.info('released leaked addresses', released);
  };
  const name = 'release unused addresses';
  return { name, afterMs: GRACE_MS, everyMs: AGAIN_MS, maxRetryMs: RETRY_MS, run };
}
