/**
 * If dockerd ends while it starts a container, weir is left with an allocated address and a half-created endpoint. The
 * next dockerd does not continue that start. It requests the same `--ip` again, which would fail because the address is
 * in use. This file removes such endpoints and frees their addresses.
 */
import { describeError } from '../../base/core/index.ts';
import type { Log } from '../../base/core/index.ts';
import { type Endpoints, isOfDocker } from '../../network/endpoint/index.ts';
import type { Ipam } from '../../ipam/index.ts';

export interface InterruptedCallsOptions {
  ipam: Pick<Ipam, 'releaseLost' | 'expectLeaks'>;
  endpoints: Pick<Endpoints, 'list' | 'remove'>;
  log: Log;
}

/**
 * Call this when a new dockerd has started, before its first request. Removes endpoints without a container. Other
 * addresses and subnets are released later, if Docker does not have them. Never rejects.
 */
export async function removeInterrupted({ ipam, endpoints, log }: InterruptedCallsOptions): Promise<void> {
  ipam.expectLeaks();
  for (const { key, state, ipv4, ipv6, port } of endpoints.list().filter(isOfDocker))
    if (state === 'creating' && port === undefined)
      try {
        await endpoints.remove(key);
        await ipam.releaseLost([ipv4, ipv6]);
      } catch (error) {
        log.warn('cannot remove an unused endpoint yet', { address: ipv4, reason: describeError(error) });
      }
}
