/** The two sockets of the agent: the API for `weir` and scripts, and the plugin socket for dockerd. */
import { join } from 'node:path';
import { makeSocketFolder, requireUnusedSocket } from '../../base/core/index.ts';
import type { Listener, Subsystem } from '../../base/core/index.ts';
import { keptSocket } from '../../driver/index.ts';
import type { AgentConfig } from '../config/config.ts';
import { afterPredecessor } from './predecessor.ts';

/** Throws HostError SOCKET_IN_USE if another agent listens. Runs before this agent changes anything on the host. */
export async function checkSockets(config: AgentConfig): Promise<void> {
  const sockets = [apiSocket(config), ...(keptSocket() === undefined ? [config.pluginSocket] : [])];
  for (const socket of sockets) {
    makeSocketFolder(socket);
    await afterPredecessor(() => requireUnusedSocket(socket));
  }
}

export function apiSocket({ runDir }: AgentConfig): string {
  return join(runDir, 'weir.sock');
}

export function listening(listen: () => Promise<Listener>): Subsystem {
  let listener: Listener | undefined;
  return {
    serve: async () => {
      listener = await listen();
    },
    close: () => listener?.close(),
  };
}
