/**
 * Checks the agent's connection to Docker's API for `weir status`. Without it, new containers wait for their labels.
 */
import type { api } from '../base/core/index.ts';
import type { DockerClient } from './client/docker-client.ts';
import { ignoredSwarmLabels } from './client/swarm-labels.ts';
import { withinMs } from './client/time-limit.ts';

/** Timeout for Docker's answer, which usually takes a few milliseconds, but seconds on a busy host. */
const PING_MS = 4_000;

/**
 * Returns the `docker` line of `weir status`. It warns if Docker does not answer, or if labels of Swarm services have
 * no effect.
 */
export async function dockerStatus(docker: DockerClient, socket: string): Promise<api.Component> {
  try {
    await withinMs(PING_MS, (signal) => docker.networks(signal));
  } catch {
    return {
      state: 'warning',
      message: `cannot connect to ${socket}: existing containers keep working, new ones wait for their labels`,
    };
  }
  const ignored = await withinMs(PING_MS, (signal) => docker.swarmSpecs(signal)).then(
    ignoredSwarmLabels,
    () => [],
  );
  if (ignored.length > 0) return { state: 'warning', message: ignored.join('; ') };
  return { state: 'ok', message: `connected to ${socket}` };
}
