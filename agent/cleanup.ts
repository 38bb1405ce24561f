/**
 * Implements `weir cleanup`, which removes from a host what weir has created there: its networks in Docker, devices,
 * routes, rules, BPF pins, sysctls, sockets and state. Each feature removes its own part. The agent must be stopped,
 * and running the command twice does no harm.
 */
import { existsSync, readdirSync, rmdirSync, rmSync } from 'node:fs';
import { basename, join } from 'node:path';
import { HostError, isListening } from '../base/core/index.ts';
import { apiSocket } from '../base/feature/index.ts';
import { lockFolder } from '../base/kernel/index.ts';
import { requireNoStacks } from '../features/adopt/feature.ts';
import { blockFeature } from '../features/block/feature.ts';
import { bridgesFeature } from '../features/bridges/feature.ts';
import { takeTurn } from '../features/deadlines/index.ts';
import { firewallFeature } from '../features/firewall/feature.ts';
import { USER_SOCKET } from './api/user-socket.ts';
import { CODE_CACHE } from './code-cache.ts';
import type { AgentConfig } from './config/settings.ts';
import { FEATURES } from './features.ts';

/** Error codes of rmdir for a folder that is not empty or is a mount point. */
const NOT_REMOVABLE = new Set(['ENOTEMPTY', 'EEXIST', 'EBUSY']);

export interface CleanUpOptions {
  /** Only turns off the host firewall, the block lists and the rules on bridges. They apply again when the agent starts. */
  firewallOnly: boolean;
  /** Only checks that no Compose project needs weir. The agent may run. */
  checkOnly: boolean;
  /** Skips that check. */
  isForced: boolean;
  /** Gets one line for each change. */
  print: (line: string) => void;
}

/**
 * Runs the clean-up of each feature, and resolves to their errors. One failure does not stop the other features, but weir's
 * state and run files then stay for another attempt. Throws HostError AGENT_RUNNING if an agent listens on the API socket
 * or uses the datapath, and STACKS_ON_WEIR if Compose projects need weir.
 */
export async function cleanUp(config: AgentConfig, options: CleanUpOptions): Promise<unknown[]> {
  using _ = options.checkOnly ? undefined : await takeTurn(config.stateDir, options.print);
  const isGuarded = !options.firewallOnly && !options.isForced;
  // Moving a stack back needs the agent, so the user learns of it before being told to stop the agent.
  if (await isListening(apiSocket(config))) {
    if (isGuarded) await requireNoStacks(config, true);
    if (options.checkOnly) return [];
  }
  const lock = await excludeAgents(config);
  try {
    if (isGuarded) await requireNoStacks(config, false);
    return options.checkOnly ? [] : await removeAll(config, options);
  } finally {
    lock?.[Symbol.dispose]();
  }
}

/** Throws if an agent runs. Otherwise resolves to the lock of the datapath, or to undefined if there is no datapath. */
async function excludeAgents(config: AgentConfig): Promise<Disposable | undefined> {
  const [api, pins] = [apiSocket(config), join(config.bpffs, 'weir')];
  if (await isListening(api)) throw agentRunning(`listens on ${api}`);
  const lock = existsSync(pins) ? lockFolder(pins) : undefined;
  if (lock === undefined && existsSync(pins)) throw agentRunning(`uses the datapath in ${pins}`);
  return lock;
}

async function removeAll(config: AgentConfig, { firewallOnly, print }: CleanUpOptions): Promise<unknown[]> {
  const errors: unknown[] = [];
  for (const feature of firewallOnly
    ? [bridgesFeature, firewallFeature, blockFeature]
    : FEATURES.toReversed()) {
    try {
      for await (const line of (await feature.cleanUp?.(config)) ?? []) print(line);
    } catch (error) {
      errors.push(error);
    }
  }
  if (!firewallOnly && errors.length === 0) for (const line of removeOwnFiles(config)) print(line);
  return errors;
}

function removeOwnFiles(config: AgentConfig): string[] {
  const runFiles = [
    basename(apiSocket(config)),
    USER_SOCKET,
    CODE_CACHE,
    ...FEATURES.flatMap((each) => each.runFiles ?? []),
  ];
  const stateFiles = FEATURES.flatMap((each) => each.stateFiles ?? []);
  return [...removeFiles(config.runDir, runFiles), ...removeFiles(config.stateDir, stateFiles)];
}

/**
 * @error AGENT_RUNNING `weir cleanup` has removed nothing, because an agent still runs on this host. Stop the agent,
 * and run the command again.
 */
function agentRunning(where: string): HostError {
  return new HostError('AGENT_RUNNING', `an agent ${where}`, { hint: 'stop it first' });
}

/**
 * Removes the files whose names match `patterns` (a final `*` matches any rest), and then the folder if it is empty.
 * Returns a line of output for each removal.
 */
function removeFiles(folder: string, patterns: readonly string[]): string[] {
  if (!existsSync(folder)) return [];
  const isOwn = (name: string): boolean =>
    patterns.some((pattern) =>
      pattern.endsWith('*') ? name.startsWith(pattern.slice(0, -1)) : name === pattern,
    );
  const paths = readdirSync(folder)
    .filter(isOwn)
    .map((name) => join(folder, name));
  for (const path of paths) rmSync(path, { recursive: true, force: true });
  try {
    rmdirSync(folder);
    paths.push(folder);
  } catch (error) {
    if (!NOT_REMOVABLE.has((error as NodeJS.ErrnoException).code ?? '')) throw error;
  }
  return paths.map((path) => `${path} removed`);
}
