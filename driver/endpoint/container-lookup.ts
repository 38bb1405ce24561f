/**
 * Finds the container of an endpoint during Join, before the container's process starts: in Docker's files, or else
 * with Docker's API.
 */
import { describeError, type Log, UserError } from '../../base/index.ts';
import type { Container, EndpointLookup, SandboxLookup } from '../contract.ts';
import type { Endpoint } from './endpoint.ts';
import { withinMs } from '../client/time-limit.ts';

/** Timeout for Docker's API, which does not answer while dockerd starts and waits for this Join. */
const LOOKUP_MS = 200;
/** Timeout if the API is up but slow. A late start is better than one without identity. */
const BUSY_MS = 5_000;

export interface ContainerLookupOptions {
  /** Used first; `docker` is the fallback. */
  files?: SandboxLookup;
  docker: EndpointLookup & { readonly isWatching?: boolean };
  /** Called with the name of the endpoint's network after a request to Docker's API. */
  setNetworkName: (id: string, name: string) => Promise<void>;
  /** Timeout for Docker's API in milliseconds while dockerd starts. Default: 200. */
  lookupMs?: number;
  log: Log;
}

export class ContainerLookup {
  readonly #options: ContainerLookupOptions;

  constructor(options: ContainerLookupOptions) {
    this.#options = options;
  }

  /**
   * Returns the container; undefined if it cannot be found in time, in which case the reason is logged. Never rejects.
   * `isNamed` says whether the name of the endpoint's network is known. If not, it is requested from Docker's API.
   */
  async find(endpoint: Endpoint, sandbox: string, isNamed: boolean): Promise<Container | undefined> {
    const { files, log } = this.#options;
    const container = endpoint.container ?? (await files?.containerIn(sandbox));
    if (container !== undefined && isNamed) return container;
    try {
      return await this.#request(endpoint);
    } catch (error) {
      const reason = describeError(error);
      log.warn('container starts without identity', { endpoint: endpoint.key.slice(0, 12), reason });
      return container;
    }
  }

  async #request({ networkId, key }: Endpoint): Promise<Container> {
    const { docker, setNetworkName, lookupMs = LOOKUP_MS } = this.#options;
    const facts = await withinMs(docker.isWatching === true ? BUSY_MS : lookupMs, (signal) =>
      docker.identify(networkId, key, signal),
    );
    if (facts === undefined)
      throw new UserError('CONTAINER_UNKNOWN', 'Docker does not know the container yet');
    await setNetworkName(networkId, facts.networkName);
    return facts.container;
  }
}
