/** Removes weir from a host: devices, routes, rules, BPF pins, sysctls, sockets and state. Idempotent. */
import { existsSync, readdirSync, rmdirSync, rmSync } from 'node:fs';
import { basename, join } from 'node:path';
import { HostError, isListening } from '../base/core/index.ts';
import { apiSocket, STORE_FILE } from '../base/feature/index.ts';
import { lockFolder } from '../base/kernel/index.ts';
import { USER_SOCKET } from './api/user-socket.ts';
import type { AgentConfig } from './config/settings.ts';
import { FEATURES } from './features.ts';

/** Error codes of rmdir for a folder that is not empty or is a mount point. */
const NOT_REMOVABLE = new Set(['ENOTEMPTY', 'EEXIST', 'EBUSY']);

/**
 * Returns one line per removed item. Throws HostError AGENT_RUNNING if an agent listens on the API socket or uses the
 * datapath.
 */
export async function cleanUp(config: AgentConfig): Promise<string[]> {
  const api = apiSocket(config);
  const pins = join(config.bpffs, 'weir');
  if (await isListening(api)) throw agentRunning(`listens on ${api}`);
  using lock = existsSync(pins) ? lockFolder(pins) : undefined;
  if (lock === undefined && existsSync(pins)) throw agentRunning(`uses the datapath in ${pins}`);
  const lines: string[] = [];
  for (const feature of FEATURES.toReversed()) lines.push(...((await feature.cleanUp?.(config)) ?? []));
  removeFiles(config.runDir, [
    basename(api),
    USER_SOCKET,
    ...FEATURES.flatMap(({ runFiles = [] }) => runFiles),
  ]);
  removeFiles(
    config.stateDir,
    FEATURES.flatMap(({ stateFiles = [] }) => stateFiles),
  );
  return [...lines, ...[api, join(config.stateDir, STORE_FILE)].map((path) => `${path} removed`)];
}

/**
 * @error AGENT_RUNNING Stop the agent before you run `weir cleanup`.
 */
function agentRunning(where: string): HostError {
  return new HostError('AGENT_RUNNING', `an agent ${where}`, { hint: 'stop it first' });
}

/** Removes weir's files from a folder, and the folder itself if it is empty then. */
function removeFiles(folder: string, patterns: readonly string[]): void {
  if (!existsSync(folder)) return;
  const isOwn = (name: string): boolean =>
    patterns.some((pattern) =>
      pattern.endsWith('*') ? name.startsWith(pattern.slice(0, -1)) : name === pattern,
    );
  for (const name of readdirSync(folder).filter(isOwn))
    rmSync(join(folder, name), { recursive: true, force: true });
  try {
    rmdirSync(folder);
  } catch (error) {
    if (!NOT_REMOVABLE.has((error as NodeJS.ErrnoException).code ?? '')) throw error;
  }
}
