/**
 * A network that another host has removed stays while a Compose starts here, which may have found it already. That
 * Compose may be for another project, so the network is removed after all if it gets no container.
 */
import type { DockerNetworkSpec, Networks, NetworkSpecs } from '../../../network/endpoint/index.ts';
import { isComposeStarting } from './compose-runs.ts';
import type { Common } from './network-record.ts';

export interface KeptNetworksOptions {
  networks: Networks;
  docker: NetworkSpecs;
  usersOf: (network: string) => Promise<string[]>;
  isUsedHere: (network: Common) => boolean;
}

export class KeptNetworks {
  readonly #options: KeptNetworksOptions;
  readonly #kept = new Map<Common, DockerNetworkSpec>();

  constructor(options: KeptNetworksOptions) {
    this.#options = options;
  }

  get isEmpty(): boolean {
    return this.#kept.size === 0;
  }

  /** Resolves to whether a network has to stay for a Compose. */
  async keep(network: Common): Promise<boolean> {
    const spec = await this.#options.docker.read(network.id).catch(() => undefined);
    if (spec === undefined || !isComposeStarting(spec)) return false;
    this.#kept.set(network, spec);
    return true;
  }

  /** Removes the networks that no Compose and no host needs. Rejects if the shared store is not reachable. */
  async removeUnused(): Promise<void> {
    const { networks, docker, usersOf, isUsedHere } = this.#options;
    for (const [network, spec] of this.#kept) {
      const isUnused = networks.find(network.id) !== undefined && !isUsedHere(network);
      if (isUnused && isComposeStarting(spec)) continue;
      // Docker refuses the removal if a container has just joined.
      if (isUnused && (await usersOf(network.name)).length === 0)
        await docker.remove(network.id).catch(() => {});
      this.#kept.delete(network);
    }
  }
}
