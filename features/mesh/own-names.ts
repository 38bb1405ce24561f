/** Gives the containers of this cluster, on all of its hosts, their names below the cluster's own name. */
import { isDeepStrictEqual } from 'node:util';
import type { ClusterContainers, SharedContainer } from '../span/index.ts';
import type { ClusterNames, Named } from './names.ts';

export interface OwnNamesOptions {
  containers: Pick<ClusterContainers, 'others' | 'isAbsent' | 'ownRecords' | 'onOthers' | 'onPublishing'>;
  names: ClusterNames;
  /** Returns undefined unless it is a mesh network. */
  groupOf: (network: string) => number | undefined;
}

export class OwnNames {
  readonly #options: OwnNamesOptions;
  /** Those on mesh networks, by address. `key` is "NODE/ADDRESS", or the address for this host. */
  readonly #known = new Map<string, { key: string; named: Named }>();
  #local: ReadonlyMap<string, SharedContainer> = new Map();

  constructor(options: OwnNamesOptions) {
    this.#options = options;
    options.containers.onPublishing.add(() => this.#updateLocal());
    options.containers.onOthers.add((key) => this.#updateOthers(key));
  }

  /** Reads all containers again. */
  refresh(): void {
    this.#updateOthers(undefined);
    this.#updateLocal();
  }

  #updateLocal(): void {
    const [before, records] = [this.#local, this.#options.containers.ownRecords()];
    this.#local = records;
    for (const address of new Set([...before.keys(), ...records.keys()]))
      this.#set(address, records.get(address), false);
    this.#options.names.flush();
  }

  #updateOthers(changed: string | undefined): void {
    const { containers, names } = this.#options;
    const known = (): string[] =>
      Array.from(this.#known.values(), ({ key }) => key).filter((key) => key.includes('/'));
    for (const key of changed === undefined ? new Set([...known(), ...containers.others.keys()]) : [changed])
      if (!this.#local.has(addressInKey(key)))
        this.#set(key, containers.others.get(key), containers.isAbsent(key));
    names.flush();
  }

  #set(key: string, container: SharedContainer | undefined, isLost: boolean): void {
    const address = addressInKey(key);
    const group = container && this.#options.groupOf(container.network);
    const named = container === undefined || group === undefined ? undefined : { container, group, isLost };
    const before = this.#known.get(address);
    // another host may have claimed the address
    if (named === undefined ? before?.key !== key : isDeepStrictEqual(before, { key, named })) return;
    if (named === undefined) this.#known.delete(address);
    else this.#known.set(address, { key, named });
    this.#options.names.set(address, named);
  }
}

function addressInKey(key: string): string {
  return key.slice(key.indexOf('/') + 1);
}
