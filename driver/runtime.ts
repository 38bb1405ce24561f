/**
 * When a container joins a network, weir needs its name and labels to apply policy, but dockerd's call Join has only
 * IDs and the path of a network namespace (a `sandbox`). This class finds the container, in Docker's files or with its
 * API, and also its DNS settings. It is Docker's implementation of `Runtime`, the interface through which
 * network/endpoint/ queries any container runtime.
 */
import { existsSync } from 'node:fs';
import { basename, join } from 'node:path';
import { UserError } from '../base/core/index.ts';
import type { Container, EndpointFacts, PrivateNames, Runtime } from '../network/endpoint/index.ts';
import type { DockerClient } from './client/docker-client.ts';
import { withinMs } from './client/time-limit.ts';
import type { DockerFiles } from './files/index.ts';

/** Timeout for Docker's API, which does not answer while dockerd starts and waits for this Join. */
const LOOKUP_MS = 200;
/** Timeout if the API is up but slow. A late start is better than one without identity. */
const BUSY_MS = 5_000;

export interface DockerRuntimeOptions {
  docker: Pick<DockerClient, 'identify' | 'isWatching'>;
  /** Docker's files. Without them, only the API is used. */
  files?: Pick<DockerFiles, 'aliasesOf' | 'containerIn' | 'dnsServers' | 'privateNamesOf'>;
  /** The folder in which the agent sees Docker's network namespaces. */
  namespaces: string;
  /** Timeout for Docker's API in milliseconds while dockerd starts. Default: 200. */
  lookupMs?: number;
}

export class DockerRuntime implements Runtime {
  readonly #options: DockerRuntimeOptions;

  constructor(options: DockerRuntimeOptions) {
    this.#options = options;
  }

  async containerIn(sandbox: string): Promise<Container | undefined> {
    return this.#options.files?.containerIn(sandbox);
  }

  /**
   * @error CONTAINER_UNKNOWN A container is joining a network, but Docker cannot tell weir yet which container it is,
   * so its labels are unknown. Until Docker's API provides them, the container has the identity `init`, whose traffic
   * is denied by default. The agent keeps asking Docker by itself.
   */
  async identify(networkId: string, endpointId: string): Promise<EndpointFacts> {
    const { docker, lookupMs = LOOKUP_MS } = this.#options;
    const facts = await withinMs(docker.isWatching ? BUSY_MS : lookupMs, (signal) =>
      docker.identify(networkId, endpointId, signal),
    );
    if (facts === undefined)
      throw new UserError('CONTAINER_UNKNOWN', 'Docker does not know the container yet');
    return facts;
  }

  namespaceOf(sandbox: string): string | undefined {
    return [sandbox, join(this.#options.namespaces, basename(sandbox))].find((path) => existsSync(path));
  }

  dnsServersOf(containerId: string): readonly string[] {
    return this.#options.files?.dnsServers.of(containerId) ?? [];
  }

  aliasesOf(containerId: string, network: { id: string; name: string }): string[] | undefined {
    return this.#options.files?.aliasesOf(containerId, network);
  }

  privateNamesOf(containerId: string): PrivateNames {
    return this.#options.files?.privateNamesOf(containerId) ?? { links: [], hosts: [] };
  }

  searchDomainsOf(containerId: string): readonly string[] {
    return this.#options.files?.dnsServers.searchDomainsOf(containerId) ?? [];
  }
}
