/**
 * This file starts and stops the agent, for `weir agent`. The agent consists of subsystems (features.ts lists them),
 * such as the datapath or the plugin socket, on which dockerd calls weir as its network driver.
 *
 * The agent restores its state and enforces policy before dockerd can connect to the plugin socket. It never waits for
 * Docker.
 */
import { type api, makeSocketFolder, requireUnusedSocket } from '../base/core/index.ts';
import { afterPredecessor, apiSocket, type Environment, storeSubsystem } from '../base/feature/index.ts';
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
import { migrateStore } from './migrations.ts';

/** Timeout for closing all subsystems. Only running Docker calls take longer than a moment. */
const STOP_MS = 8_000;

export interface AgentOptions extends Environment<AgentConfig> {
  /** The value of each setting and where it was set, for `weir config`. */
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
   * Starts the agent, and resolves when it serves requests. If it rejects, everything that was started is stopped
   * again. If a map is too small for the stored state, the agent starts again with a larger one; until then, the
   * datapath is unchanged. `loading` is the load of the BPF programs, if the process has already begun it.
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
    // dockerd disables a managed plugin whose socket appears too late, so a placeholder listens there during a slow start
    const stopPlaceholder = isContained() ? coverSlowStart(config.pluginSocket) : undefined;
    try {
      await this.#open(loading);
      await this.#lifecycle.restore();
    } finally {
      stopPlaceholder?.();
    }
    await this.#lifecycle.serve();
  }

  async #open(loading?: Promise<EarlyLoad | undefined>): Promise<void> {
    await migrateStore((await this.#lifecycle.open(storeSubsystem, this.#options)).store);
    // open the cluster first: it determines this host's name and address in the configuration of all other subsystems
    const { cluster, managed } = await this.#lifecycle.open(clusterSubsystem, this.#options);
    const common = withMembership(this.#options, cluster, managed);
    // the datapath gets the programs whose load has already begun, as if a subsystem provided them
    this.#lifecycle.replace(earlyLoadSubsystem, { loading, enlargedMaps: this.#options.enlargedMaps });
    for (const subsystem of SUBSYSTEMS) await this.#lifecycle.open(subsystem, common);
  }
}

/** Throws HostError SOCKET_IN_USE if another agent listens. Runs before this agent changes anything on the host. */
async function checkSockets(config: AgentConfig): Promise<void> {
  // a plugin socket that systemd keeps open always accepts connections, so it does not show whether another agent runs
  const sockets = [apiSocket(config), ...(keptSocket() === undefined ? [config.pluginSocket] : [])];
  for (const socket of sockets) {
    makeSocketFolder(socket);
    await afterPredecessor(() => requireUnusedSocket(socket));
  }
}

/**
 * An enlarged map gets at least this multiple of the required size (rounded up to a power of two), to leave space for new
 * entries.
 */
const HEADROOM_FACTOR = 2;

/**
 * Returns the configuration for another start if this one failed because a map was too small, else undefined. A map
 * size that is configured too low must not stop the agent.
 */
function enlargeMap(
  { config, log, enlargedMaps = [] }: AgentOptions,
  error: unknown,
): Pick<AgentOptions, 'config' | 'enlargedMaps'> | undefined {
  const [map, required] = requiredSize(error);
  const name = SIZABLE.find((each) => map === `weir_${each}`);
  if (name === undefined) return undefined;
  const size = 2 ** Math.ceil(Math.log2(required * HEADROOM_FACTOR));
  log.warn(
    `map ${name} is too small for the stored state and is enlarged, set --bpf-map-size ${name}=${size}`,
  );
  return {
    config: { ...config, bpfMapSize: { ...config.bpfMapSize, [`weir_${name}`]: size } },
    enlargedMaps: [...enlargedMaps, name],
  };
}

/**
 * Returns the name of a map that was too small, and a larger size. The next start may need an even larger one. For any
 * other error, the name is empty.
 */
function requiredSize(error: unknown): [map: string, size: number] {
  if (error instanceof PolicyTooLargeError) return ['weir_policy', error.mapSize];
  return error instanceof MapFullError ? [error.map, error.size + 1] : ['', 0];
}
