/** Finds the container of an endpoint that joins. Docker tells a network driver only the container's network namespace. */
import { describeError, type Log, UserError } from '../../base/core/index.ts';
import type { Container, Runtime } from './contract.ts';
import type { Endpoint } from './endpoint.ts';
import type { Networks } from './networks.ts';
import type { EndpointTable } from './table.ts';

interface FinderOptions {
  runtime: Pick<Runtime, 'containerIn' | 'identify'>;
  networks: Networks;
  log: Log;
}

type SetNetworkName = (networkId: string, name: string) => Promise<void>;

export class ContainerFinder {
  readonly #options: FinderOptions;
  readonly #table: EndpointTable;
  readonly #setNetworkName: SetNetworkName;

  constructor(options: FinderOptions, table: EndpointTable, setNetworkName: SetNetworkName) {
    this.#options = options;
    this.#table = table;
    this.#setNetworkName = setNetworkName;
  }

  /** Sets the container of an endpoint. It is already known if the container has joined another network before. */
  async identify(endpoint: Endpoint, sandbox: string): Promise<void> {
    const siblings = this.#table.members(sandbox);
    const container = siblings.find((member) => member.container !== undefined)?.container;
    if (container !== undefined) this.#table.setContainer(endpoint, container);
    // The runtime is queried only once per container, for its first network.
    else if (siblings.length > 0) return;
    const isNamed = this.#options.networks.get(endpoint.networkId).name !== undefined;
    const found = await this.#lookUp(endpoint, sandbox, isNamed);
    if (found !== undefined) this.#table.setContainer(endpoint, found);
  }

  /**
   * Returns the container, or undefined if it is not found in time. A query to the runtime also sets the network's
   * name. `isNamed` says that weir knows that name already.
   * @error LABELS_UNKNOWN A container does not start, because weir cannot read its labels, and so does not know which
   * rules apply to it. The message has the cause. For containerd, Podman and Nomad, see [where weir reads the
   * labels](cni.md). With Docker, this happens to a `pre_start` hook of Compose if weir does not find the container of
   * the hook's service, whose rules the hook needs. Run such a hook with `docker compose up`.
   */
  async #lookUp(endpoint: Endpoint, sandbox: string, isNamed: boolean): Promise<Container | undefined> {
    const { runtime, log } = this.#options;
    const container = endpoint.container ?? (await runtime.containerIn(sandbox));
    if (container !== undefined && isNamed) return container;
    try {
      const facts = await runtime.identify(endpoint.networkId, endpoint.key);
      await this.#setNetworkName(endpoint.networkId, facts.networkName);
      return facts.container;
    } catch (error) {
      if (error instanceof UserError && error.code === 'LABELS_UNKNOWN') throw error;
      const reason = describeError(error);
      log.warn('container starts without identity', { endpoint: endpoint.key.slice(0, 12), reason });
      return container;
    }
  }
}
