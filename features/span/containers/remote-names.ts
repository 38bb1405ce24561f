/** Names of containers on other hosts: their own, their aliases and their Compose service, each also as NAME.NETWORK. */
import { describeError } from '../../../base/core/index.ts';
import type { ServiceName } from '../../../network/datapath/index.ts';
import { isPodName } from '../../../base/identity/index.ts';
import type { ClusterContainersOptions } from './options.ts';
import type { SharedContainer } from './shared-container.ts';

const COMPOSE_SERVICE = 'container:com.docker.compose.service=';

interface Name extends Pick<ServiceName, 'name' | 'group'> {
  addresses: Set<string>;
  isQualified: boolean;
}

export class RemoteNames {
  readonly #options: Pick<ClusterContainersOptions, 'datapath' | 'log'>;
  /** "GROUP NAME" → name. */
  readonly #names = new Map<string, Name>();
  /** Address → names. */
  readonly #ofAddress = new Map<string, Name[]>();
  readonly #isAbsent: (address: string) => boolean;

  /** `isAbsent` returns whether the host of an address is unreachable. */
  constructor(
    options: Pick<ClusterContainersOptions, 'datapath' | 'log'>,
    isAbsent: (address: string) => boolean,
  ) {
    this.#options = options;
    this.#isAbsent = isAbsent;
  }

  /** Leaves out the addresses of unreachable hosts. Call it after a host has appeared or disappeared. */
  reorder(): void {
    for (const name of this.#names.values()) this.#write(name);
  }

  /** Sets the container that has an address, or none. `groups` are the network groups by network. */
  set(address: string, container: SharedContainer | undefined, groups: ReadonlyMap<string, number>): void {
    const before = this.#ofAddress.get(address) ?? [];
    const group = groups.get(container?.network ?? '');
    const names = container === undefined || group === undefined ? [] : this.#remoteNames(container, group);
    for (const name of before) if (!names.includes(name)) name.addresses.delete(address);
    for (const name of names) name.addresses.add(address);
    if (names.length === 0) this.#ofAddress.delete(address);
    else this.#ofAddress.set(address, names);
    for (const name of new Set([...before, ...names])) this.#write(name);
  }

  #remoteNames(container: SharedContainer, group: number): Name[] {
    const short = listShortNames(container).map((text) => text.toLowerCase());
    const qualified = short.map((name) => `${name}.${container.network.toLowerCase()}`);
    return [...new Set([...short, ...qualified])].map((name) => {
      const key = `${group} ${name}`;
      const known = this.#names.get(key) ?? { name, group, addresses: new Set(), isQualified: false };
      known.isQualified ||= qualified.includes(name);
      this.#names.set(key, known);
      return known;
    });
  }

  #write({ name, group, addresses: all, isQualified }: Name): void {
    if (all.size === 0) this.#names.delete(`${group} ${name}`);
    const addresses = [...all].filter((address) => !this.#isAbsent(address));
    const isUnreachable = all.size > 0 && addresses.length === 0;
    try {
      this.#options.datapath.names.setContainer({ name, group, addresses, isUnreachable, isQualified });
    } catch (error) {
      const reason = describeError(error);
      this.#options.log.error('cannot update the name of a container on another host', { name, reason });
    }
  }
}

/**
 * The label of the Compose service counts only while the aliases are unknown. Containers of `docker compose run` have the
 * label but not the alias, and must not get the connections of the service.
 */
export function listShortNames({
  name,
  aliases,
  labels,
}: Pick<SharedContainer, 'name' | 'aliases' | 'labels'>): string[] {
  if (isPodName(name)) return [];
  if (aliases !== undefined) return [name, ...aliases];
  const service = labels.find((label) => label.startsWith(COMPOSE_SERVICE));
  return service === undefined ? [name] : [name, service.slice(COMPOSE_SERVICE.length)];
}
