/** Serves the two sockets of the agent: the API for `weir` and scripts, and the plugin socket for dockerd. */
import { join } from 'node:path';
import type { RequestHandler } from 'express';
import { listenOnSocket, makeSocketFolder, requireUnusedSocket, UnfinishedCalls } from '../../base/index.ts';
import type { api, Checks, Listener, Subsystem } from '../../base/index.ts';
import {
  createNetworkDriver,
  createPluginApp,
  hasDescriptorStore,
  keptSocket,
  listenForDocker,
  removeInterrupted,
} from '../../driver/index.ts';
import { createIpamDriver } from '../../ipam/index.ts';
import { createApi } from '../api/api.ts';
import type { AgentState } from '../api/state.ts';
import { CALLS_FOLDER } from '../config/config.ts';
import type { AgentConfig } from '../config/config.ts';
import type { Parts } from '../parts.ts';
import { openUserSocket } from '../sandbox/user-socket.ts';
import type { Environment } from '../subsystem.ts';
import { createState } from '../views/state.ts';
import { afterPredecessor } from './predecessor.ts';

/** Throws HostError SOCKET_IN_USE if another agent listens. Runs before this agent changes anything on the host. */
export async function checkSockets(config: AgentConfig): Promise<void> {
  const sockets = [apiSocket(config), ...(keptSocket() === undefined ? [config.pluginSocket] : [])];
  for (const socket of sockets) {
    makeSocketFolder(socket);
    await afterPredecessor(() => requireUnusedSocket(socket));
  }
}

export function openApi(
  parts: Parts,
  settings: api.Setting[],
  checks: Checks,
  { audit, ...observers }: Pick<AgentState, 'flowSource' | 'metrics' | 'allows'> & { audit: RequestHandler },
): Subsystem {
  const { config, log } = parts;
  const app = createApi(
    { ...createState(parts, settings, checks), ...observers },
    { log: log.child('api'), audit },
  );
  const sockets = [listening(() => listenOnSocket(app, apiSocket(config))), openUserSocket(parts, app)];
  return {
    serve: async () => {
      for (const socket of sockets) await socket.serve?.();
    },
    close: async () => {
      for (const socket of sockets) await socket.close?.();
    },
  };
}

export function openPlugin(
  { config, log }: Environment,
  {
    networks,
    endpoints,
    ipam,
    cluster,
    presets,
  }: Pick<Parts, 'networks' | 'endpoints' | 'ipam' | 'cluster' | 'presets'>,
  onStarting: () => void,
): Subsystem {
  const driverLog = log.child('driver');
  const folder = join(config.runDir, CALLS_FOLDER);
  // with a descriptor store, an interrupted call is not repeated
  const calls = hasDescriptorStore() ? undefined : new UnfinishedCalls({ folder, log: driverLog });
  const { scope } = config;
  const isClustered = cluster !== undefined;
  const hasPool = (subnet: string): boolean => ipam.list().some(({ cidr }) => cidr === subnet);
  const driver = { networks, endpoints, scope, isClustered, hasPool, onStarting, log: driverLog, calls };
  const app = createPluginApp({
    networkDriver: createNetworkDriver({
      ...driver,
      presets: () => presets.refresh().then(() => presets.current),
    }),
    ipamDriver: createIpamDriver(ipam, { log: log.child('ipam'), calls }),
    onActivate: () => removeInterrupted({ ipam, endpoints, log: driverLog }),
    log: driverLog,
  });
  return listening(() => listenForDocker(app, config.pluginSocket, calls));
}

function apiSocket({ runDir }: AgentConfig): string {
  return join(runDir, 'weir.sock');
}

function listening(listen: () => Promise<Listener>): Subsystem {
  let listener: Listener | undefined;
  return {
    serve: async () => {
      listener = await listen();
    },
    close: () => listener?.close(),
  };
}
