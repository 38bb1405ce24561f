/**
 * Starts and stops the subsystems. The agent restores its state and enforces policy before dockerd can connect to the
 * plugin socket. It never waits for Docker.
 */
import { type api, makeSocketFolder, requireUnusedSocket } from '../base/core/index.ts';
import { afterPredecessor, apiSocket, type Environment } from '../base/feature/index.ts';
import { isContained, MapFullError, requireHost } from '../base/kernel/index.ts';
import { type EarlyLoad, SIZABLE, type SizableMap } from '../bpf/index.ts';
import { clusterSubsystem } from '../cluster/feature.ts';
import { withMembership } from '../cluster/index.ts';
import { coverSlowStart, keptSocket } from '../driver/index.ts';
import { PolicyTooLargeError } from '../network/datapath/index.ts';
import { earlyLoadSubsystem } from '../network/feature.ts';
import type { AgentConfig } from './config/settings.ts';
import { SUBSYSTEMS } from './features.ts';
import { Lifecycle } from './lifecycle.ts';

/** Timeout for closing all subsystems. Only running Docker calls take longer than a moment. */
const STOP_MS = 8_000;

export interface AgentOptions extends Environment<AgentConfig> {
  settings: api.Setting[];
  /** Maps that are larger than configured, because the stored state needs more space. Default: none. */
  enlargedMaps?: readonly SizableMap[];
}

export class Agent {
  readonly #options: AgentOptions;
  readonly #lifecycle: Lifecycle;

  private constructor(options: AgentOptions) {
    this.#options = options;
    this.#lifecycle = new Lifecycle(options.log, SUBSYSTEMS);
  }

  /**
   * Resolves when the agent serves requests. If it rejects, everything that was started is stopped again. If a map is too
   * small for the stored state, the agent starts again with a larger one. Until then, the datapath is unchanged.
   * `loading` is the datapath's programs, if the process loads them already.
   */
  static async start(options: AgentOptions, loading?: Promise<EarlyLoad | undefined>): Promise<Agent> {
    const agent = new Agent(options);
    try {
      await agent.#start(loading);
      return agent;
    } catch (error) {
      await agent.stop();
      const larger = enlargeMap(options, error);
      if (larger === undefined) throw error;
      return Agent.start({ ...options, ...larger });
    }
  }

  /**
   * Closes all subsystems within eight seconds, even if one hangs. The datapath in the kernel stays active. Idempotent.
   */
  stop(): Promise<void> {
    return this.#lifecycle.close(STOP_MS);
  }

  async #start(loading?: Promise<EarlyLoad | undefined>): Promise<void> {
    const { config } = this.#options;
    requireHost({ bpffs: config.bpffs });
    await checkSockets(config);
    const endCover = isContained() ? coverSlowStart(config.pluginSocket) : undefined;
    try {
      await this.#open(loading);
      await this.#lifecycle.restore();
    } finally {
      endCover?.();
    }
    await this.#lifecycle.serve();
  }

  async #open(loading?: Promise<EarlyLoad | undefined>): Promise<void> {
    // the cluster decides the name and the address that this host has in the configuration of all others
    const { cluster, managed } = await this.#lifecycle.open(clusterSubsystem, this.#options);
    const common = withMembership(this.#options, cluster, managed);
    this.#lifecycle.replace(earlyLoadSubsystem, { loading, enlargedMaps: this.#options.enlargedMaps });
    for (const subsystem of SUBSYSTEMS) await this.#lifecycle.open(subsystem, common);
  }
}

/** Throws HostError SOCKET_IN_USE if another agent listens. Runs before this agent changes anything on the host. */
async function checkSockets(config: AgentConfig): Promise<void> {
  const sockets = [apiSocket(config), ...(keptSocket() === undefined ? [config.pluginSocket] : [])];
  for (const socket of sockets) {
    makeSocketFolder(socket);
    await afterPredecessor(() => requireUnusedSocket(socket));
  }
}

/** Space for new entries, as a multiple of the required size. */
const RESERVE = 2;

/** A wrong size of a map must not stop the agent. Returns the configuration for another start if this one failed because a map was too small, else undefined. */
function enlargeMap(
  { config, log, enlargedMaps = [] }: AgentOptions,
  error: unknown,
): Pick<AgentOptions, 'config' | 'enlargedMaps'> | undefined {
  const [map, required] = requiredSize(error);
  const name = SIZABLE.find((each) => map === `weir_${each}`);
  if (name === undefined) return undefined;
  const size = 2 ** Math.ceil(Math.log2(required * RESERVE));
  log.warn(
    `map ${name} is too small for the stored state and is enlarged, set --bpf-map-size ${name}=${size}`,
  );
  return {
    config: { ...config, bpfMapSize: { ...config.bpfMapSize, [`weir_${name}`]: size } },
    enlargedMaps: [...enlargedMaps, name],
  };
}

/** Returns the name of a map that was too small, and a larger size. The next start may need an even larger one. */
function requiredSize(error: unknown): [map: string, size: number] {
  if (error instanceof PolicyTooLargeError) return ['weir_policy', error.mapSize];
  return error instanceof MapFullError ? [error.map, error.size + 1] : ['', 0];
}
