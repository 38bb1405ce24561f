/**
 * Docker Swarm gives each service a virtual IP address, to which its name resolves. On weir's networks, weir balances
 * the connections to that address among the service's containers ("tasks"). Docker does not tell a network driver about
 * the address, so this background job polls Docker's API for it.
 */
import type { TaskOptions } from '../../base/core/index.ts';
import type { DockerClient, SwarmService } from './docker-client.ts';
import { withinMs } from './time-limit.ts';

export interface SwarmServicesOptions {
  docker: Pick<DockerClient, 'isWatching' | 'swarmServices'>;
  /** Returns the networks that have running tasks whose services are unknown. */
  networks: () => string[];
  onServices: (networkId: string, services: SwarmService[]) => Promise<void>;
}

const REQUEST_MS = 5_000;
/** Docker resolves the name of a service shortly after a task has started. No event reports this. */
const INTERVAL_MS = 200;

/** Returns a task that polls Docker for the services of the networks that `networks` returns. */
export function readSwarmServices({ docker, networks, onServices }: SwarmServicesOptions): TaskOptions {
  const run = async (signal: AbortSignal): Promise<void> => {
    if (!docker.isWatching) return;
    for (const id of networks()) {
      const request = (limit: AbortSignal): Promise<SwarmService[]> => docker.swarmServices(id, limit);
      await onServices(id, await withinMs(REQUEST_MS, request, signal));
    }
  };
  return { name: 'read virtual addresses of swarm services', everyMs: INTERVAL_MS, run };
}
