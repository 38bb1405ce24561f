/** Names of containers on other hosts. Containers resolve them by name, alias or Compose service. */
import { describeError } from '../../base/index.ts';
import type { ServiceName } from '../../datapath/index.ts';
import type { ClusterContainersOptions } from './options.ts';
import type { SharedContainer } from './shared-container.ts';

const COMPOSE_SERVICE = 'container:com.docker.compose.service=';

interface Name extends Pick<ServiceName, 'name' | 'group'> {
  addresses: Set<string>;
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

  /** Chooses again among containers with the same name. Call it after a host has appeared or disappeared. */
  reorder(): void {
    for (const name of this.#names.values()) if (name.addresses.size > 1) this.#write(name);
  }

  /** Sets the container that has an address, or none. `groups` are the network groups by network. */
  set(address: string, container: SharedContainer | undefined, groups: ReadonlyMap<string, number>): void {
    const before = this.#ofAddress.get(address) ?? [];
    const group = groups.get(container?.network ?? '');
    const names = container === undefined || group === undefined ? [] : this.#namesOf(container, group);
    for (const name of before) if (!names.includes(name)) name.addresses.delete(address);
    for (const name of names) name.addresses.add(address);
    if (names.length === 0) this.#ofAddress.delete(address);
    else this.#ofAddress.set(address, names);
    for (const name of new Set([...before, ...names])) this.#write(name);
  }

  #namesOf({ name: container, aliases = [], labels }: SharedContainer, group: number): Name[] {
    const service = labels.find((label) => label.startsWith(COMPOSE_SERVICE));
    const texts = [
      container,
      ...aliases,
      ...(service === undefined ? [] : [service.slice(COMPOSE_SERVICE.length)]),
    ];
    return [...new Set(texts.map((text) => text.toLowerCase()))].map((name) => {
      const key = `${group} ${name}`;
      const known = this.#names.get(key) ?? { name, group, addresses: new Set() };
      this.#names.set(key, known);
      return known;
    });
  }

  #write({ name, group, addresses }: Name): void {
    if (addresses.size === 0) this.#names.delete(`${group} ${name}`);
    // the datapath answers with the first address of each family
    const all = [...addresses];
    const first = [false, true].flatMap(
      (is6) => all.find((each) => each.includes(':') === is6 && !this.#isAbsent(each)) ?? [],
    );
    const ordered = [...first, ...all.filter((each) => !first.includes(each))];
    try {
      this.#options.datapath.names.setContainer({ name, group, addresses: ordered });
    } catch (error) {
      const reason = describeError(error);
      this.#options.log.error('cannot update the name of a container on another host', { name, reason });
    }
  }
}
