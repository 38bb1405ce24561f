/** Serves Docker's API with the ports of weir networks, unless the configuration turns it off. */
import { lstatSync, rmdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { isListening, listenOn } from '../../base/core/index.ts';
import type { Subsystem } from '../../base/core/index.ts';
import { DockerApiProxy, isSameSocket } from '../../driver/index.ts';
import type { AgentConfig } from '../config/config.ts';
import { defineSubsystem } from '../subsystem.ts';
import { endpointsSubsystem } from './endpoints.ts';
import { networksSubsystem } from './networks.ts';

export const dockerSocketSubsystem = defineSubsystem({
  name: "Docker's API",
  needs: [networksSubsystem, endpointsSubsystem],
  open: ({ config, supervisor, endpoints, networks }): Subsystem => {
    if (config.dockerApiProxy === 'off') return {};
    const proxy = new DockerApiProxy({
      path: socketOf(config),
      dockerSocket: config.dockerSocket,
      endpoints: () =>
        endpoints.list().filter(({ networkId }) => networks.find(networkId)?.internal === false),
      listen: listenOn,
      supervisor,
    });
    return { serve: () => proxy.start(), close: () => proxy.stop() };
  },
});

/** Removes the socket of an agent that was killed, or the empty folder that dockerd has created for a mount of it. */
export async function removeDockerSocket(config: AgentConfig): Promise<void> {
  const path = socketOf(config);
  if (isSameSocket(path, config.dockerSocket) || (await isListening(path))) return;
  if (lstatSync(path, { throwIfNoEntry: false })?.isDirectory() === true) rmdirSync(path);
  else rmSync(path, { force: true });
}

function socketOf({ runDir }: AgentConfig): string {
  return join(runDir, 'docker.sock');
}
