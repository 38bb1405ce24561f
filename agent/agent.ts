/**
 * Starts and stops the subsystems. The agent restores its state and enforces policy before dockerd can connect to the
 * plugin socket. It never waits for Docker.
 */
import type { api } from '../base/core/index.ts';
import type { EarlyLoad } from '../bpf/index.ts';
import { coverSlowStart } from '../driver/index.ts';
import { isContained, requireHost } from '../base/kernel/index.ts';
import { withMembership } from './cluster/cluster.ts';
import { Lifecycle } from './lifecycle.ts';
import { enlargeMap } from './map-size.ts';
import type { Environment } from './subsystem.ts';
import { SUBSYSTEMS } from './subsystems/all.ts';
import { clusterSubsystem } from './subsystems/cluster.ts';
import { checkSockets } from './subsystems/sockets.ts';

/** Timeout for closing all subsystems. Only running Docker calls take longer than a moment. */
const STOP_MS = 8_000;

export interface AgentOptions extends Environment {
  settings: api.Setting[];
}

export class Agent {
  readonly #options: AgentOptions;
  readonly #lifecycle: Lifecycle;

  private constructor(options: AgentOptions) {
    this.#options = options;
    this.#lifecycle = new Lifecycle(options.log);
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
    const common = { ...withMembership(this.#options, cluster, managed), loading };
    for (const subsystem of SUBSYSTEMS) await this.#lifecycle.open(subsystem, common);
  }
}
