/**
 * Publishes the ports of an endpoint (`docker run -p`) in the datapath, and stores them so that they survive a restart.
 */
import type { PortRequest } from '../datapath/index.ts';
import type { EndpointDatapath } from './contract.ts';
import type { Endpoint } from './endpoint.ts';
import type { Network } from './networks.ts';
import { type OutsideOptions, withDirectPorts } from './outside.ts';
import type { Steps } from './steps.ts';

export interface PublishedPortsOptions {
  datapath: Pick<EndpointDatapath, 'publishPorts' | 'restorePorts' | 'unpublishPorts'>;
  steps: Steps;
  /** Stores an endpoint. Durable when it resolves. */
  persist: (endpoint: Endpoint) => Promise<unknown>;
}

export class PublishedPorts {
  readonly #options: PublishedPortsOptions;

  constructor(options: PublishedPortsOptions) {
    this.#options = options;
  }

  /** Publishes all ports or none. Does nothing if the endpoint has published ports already. */
  async publish(endpoint: Endpoint, ports: readonly PortRequest[]): Promise<void> {
    if (ports.length === 0 || endpoint.ports.length > 0) return;
    const { datapath, persist, steps } = this.#options;
    await steps.withRollback(
      async () => {
        endpoint.ports = await datapath.publishPorts(endpoint.key, ports);
        await persist(endpoint);
      },
      () => this.#remove(endpoint),
    );
  }

  /** Removes all published ports, or none if it rejects. Idempotent. */
  async unpublish(endpoint: Endpoint): Promise<void> {
    const { ports } = endpoint;
    if (ports.length === 0) return;
    const { datapath, steps } = this.#options;
    await steps.withRollback(
      () => this.#remove(endpoint),
      () => {
        endpoint.ports = ports;
        return datapath.restorePorts(endpoint.key, ports);
      },
    );
  }

  async #remove(endpoint: Endpoint): Promise<void> {
    await this.#options.datapath.unpublishPorts(endpoint.key);
    endpoint.ports = [];
    await this.#options.persist(endpoint);
  }
}

/**
 * Returns the ports to publish for a container's `-p` options, after applying the options of its network. There are
 * none with `weir.ports=ignore`. A port without a host address gets that of the option `host_binding_ipv4`.
 */
export function portsOn(
  { ports, hostBinding = '', ...outside }: Pick<Network, 'ports' | 'hostBinding'> & OutsideOptions,
  requests: PortRequest[],
  addresses: readonly string[] = [],
): PortRequest[] {
  if (ports === 'ignore') return [];
  const bound = requests.map((request) =>
    request.hostAddress === '' ? { ...request, hostAddress: hostBinding } : request,
  );
  return withDirectPorts(outside, addresses, bound);
}
