/**
 * Knows the DNS names of containers, and compares them with the entries of `weir.egress-deny`. An entry with such a name
 * does not close the container (policy/declared/denied-containers.ts). So a new client with such an entry is refused, and
 * a running one is named in `weir status`, because the container may have got the name later.
 *
 * A client's own `--link` and `--add-host` can give a container further names.
 */
import { UserError, withNetworkSuffix } from '../../base/core/index.ts';
import { DENY_KEY, type NamedContainer, type WeakDenial, weakDenials } from '../../policy/index.ts';
import type { Container, PrivateNames, Runtime } from './contract.ts';
import { type Endpoint, endpointAddresses } from './endpoint.ts';
import type { Networks } from './networks.ts';
import { packetAddress, type PrivateNameOptions } from './private-names.ts';
import type { EndpointTable } from './table.ts';

const STACK_KEY = 'com.docker.stack.namespace';

/** A container on one of its networks. Its `dnsNames` are its name, short ID and aliases, also as NAME.NETWORK. */
export interface NamedEndpoint extends NamedContainer {
  network: string;
  addresses: readonly string[];
  /** The container's ID. Only those of this host have it. */
  id?: string;
}

export interface NameOptions extends PrivateNameOptions {
  runtime: Pick<Runtime, 'aliasesOf' | 'privateNamesOf'>;
  networks: Pick<Networks, 'findAny'>;
  /** Returns the containers of other hosts. Default: none. */
  remoteNames?: () => readonly NamedEndpoint[];
}

export class ContainerNames {
  readonly #options: NameOptions;
  readonly #table: Pick<EndpointTable, 'all'>;

  constructor(options: NameOptions, table: Pick<EndpointTable, 'all'>) {
    this.#options = options;
    this.#table = table;
  }

  /** A warning for each entry of a running container that has the name of another one. */
  get warnings(): string[] {
    let all: NamedEndpoint[] | undefined;
    const lines = this.#joined().flatMap((client) =>
      this.#weakDenials(client, () => (all ??= this.#all())).map(
        ({ problem, hint }) => `${DENY_KEY} of ${client.container?.name}: ${problem} (${hint})`,
      ),
    );
    return [...new Set(lines)];
  }

  /** Throws UserError POLICY_LABEL_INVALID if the container of a new endpoint has such an entry. */
  check(client: Endpoint): void {
    const [first] = this.#weakDenials(client, () => this.#all());
    if (first !== undefined)
      throw new UserError('POLICY_LABEL_INVALID', `label ${DENY_KEY}: ${first.problem}`, {
        hint: first.hint,
      });
  }

  /** Returns an address of each endpoint of this host that has a DNS name, which is in lower case, or a container ID. */
  addressesOf(name: string): { network: string; address: string }[] {
    return this.#local()
      .filter((each) => isCalled(each, name))
      .map(({ network, addresses }) => ({ network, address: addresses[0]! }));
  }

  privateNamesOf(containerId: string): PrivateNames | undefined {
    return this.#options.runtime.privateNamesOf?.(containerId);
  }

  #weakDenials({ container, networkId }: Endpoint, listAll: () => NamedEndpoint[]): WeakDenial[] {
    const text = container?.labels[DENY_KEY];
    if (container === undefined || text === undefined || this.#options.denials === undefined) return [];
    const network = this.#options.networks.findAny(networkId)?.name;
    return weakDenials(text, container.labels[STACK_KEY], () => {
      const neighbours = listAll().filter((each) => each.network === network && each.id !== container.id);
      return this.#withPrivateNames(container, neighbours);
    });
  }

  #withPrivateNames(client: Container, neighbours: readonly NamedEndpoint[]): NamedContainer[] {
    const { links = [], hosts = [] } = this.privateNamesOf(client.id) ?? {};
    return neighbours.map((each) => {
      const linked = links.filter(({ target }) => isCalled(each, target.toLowerCase()));
      const fixed = hosts.filter(({ address }) => each.addresses.includes(packetAddress(address) ?? ''));
      const own = [...linked.map(({ alias }) => alias), ...fixed.map(({ name }) => name)];
      return { ...each, dnsNames: [...each.dnsNames, ...own.map((name) => name.toLowerCase())] };
    });
  }

  #all(): NamedEndpoint[] {
    return [...this.#local(), ...(this.#options.remoteNames?.() ?? [])];
  }

  #local(): NamedEndpoint[] {
    const { networks, runtime } = this.#options;
    return this.#joined().flatMap((endpoint) => {
      const network = networks.findAny(endpoint.networkId)?.name;
      if (endpoint.container === undefined || network === undefined) return [];
      const { id, name } = endpoint.container;
      const aliases = runtime.aliasesOf(id, { id: endpoint.networkId, name: network }) ?? [];
      const dnsNames = withNetworkSuffix([name, id.slice(0, 12), ...aliases], network);
      const labels = endpoint.owner?.labels ?? [];
      return { id, name, network, labels, dnsNames, addresses: endpointAddresses(endpoint) };
    });
  }

  #joined(): Endpoint[] {
    return this.#table.all().filter(({ state }) => state === 'joined');
  }
}

function isCalled({ id, dnsNames }: NamedEndpoint, name: string): boolean {
  return name === id || dnsNames.includes(name);
}
