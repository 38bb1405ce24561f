/**
 * Helps `weir observe` to show each DNS query of a container exactly once.
 *
 * Docker's DNS server forwards a query either through the container's interface, where the datapath copies the answer,
 * or from the host's network namespace, where it sees nothing. It does the latter since Docker 28, and for servers on
 * loopback addresses. This file finds the containers of the second kind. Only their queries are reported from copies of
 * the answers that Docker's own server gives (seen-queries.ts).
 */
import type { Endpoint, Owner } from '../../../network/datapath/index.ts';
import { isOnlyOnDefaultBridge } from '../default-bridge.ts';
import type { NamesOptions } from '../options.ts';
import type { ClientOf } from './seen-queries.ts';

type Options = Pick<NamesOptions, 'datapath' | 'endpoints' | 'files'>;

export class HostForwarding {
  readonly #options: Options;
  /** The servers of each container. They are cached, because they do not change while it runs. */
  readonly #servers = new WeakMap<Owner, readonly string[]>();

  constructor(options: Options) {
    this.#options = options;
  }

  /**
   * Returns the container address under which to report an answer that Docker's server gave to the endpoint `id`.
   * Returns undefined if the datapath has also copied that answer at the interface, and for the names of containers,
   * which Docker does not forward.
   */
  readonly clientOf: ClientOf = (id, name) => {
    const { datapath, files } = this.#options;
    const endpoint = datapath.endpoints.list().find(({ endpointId }) => endpointId === id);
    if (endpoint?.owner === undefined || this.serversOf(endpoint).length === 0) return undefined;
    return files.resolves(endpoint.owner.containerId, name) ? undefined : endpoint.addresses[0];
  };

  /** Returns the servers that Docker queries from the host for a container; none if it does not. */
  serversOf(endpoint: Endpoint): readonly string[] {
    const [{ owner }, [address = '']] = [endpoint, endpoint.addresses];
    if (owner === undefined || isOnlyOnDefaultBridge(endpoint, this.#options.endpoints)) return [];
    const servers = this.#servers.get(owner) ?? this.#read(owner, address);
    if (servers !== undefined) this.#servers.set(owner, servers);
    return servers ?? [];
  }

  #read({ containerId }: Owner, address: string): readonly string[] | undefined {
    const { endpoints, files } = this.#options;
    const sandbox = endpoints.sandboxOf(address);
    return sandbox === undefined ? undefined : files.dnsServers.hostServersOf(sandbox, containerId);
  }
}
