/**
 * In a mesh, containers can resolve names in the other clusters, such as `api.us.weir` for the containers `api` of the
 * cluster `us`. This file is the index of these names in memory. name-map.ts writes them to the BPF map that answers
 * DNS queries. It needs them apart from this cluster's names, because those take precedence, and also get space in the
 * map first.
 *
 * A name can exist once in each network group.
 */

export interface MeshName {
  /** "api.us.weir" for containers, "web.weir" for a service that only other clusters declare. */
  name: string;
  /** The network group whose containers can resolve the name. */
  group: number;
  /** The addresses, at most one per family. It is empty if no host of its containers is reachable. */
  addresses: readonly string[];
  /** Whether another cluster has chosen the name. */
  isOfPeer?: boolean;
}

type Key = Pick<MeshName, 'name' | 'group'>;

export class MeshNames {
  readonly #byName = new Map<string, Map<number, MeshName>>();

  get isEmpty(): boolean {
    return this.#byName.size === 0;
  }

  all(): MeshName[] {
    return [...this.#byName.values()].flatMap((groups) => [...groups.values()]);
  }

  /** Returns the name in each network group that has it. */
  withName(name: string): MeshName[] {
    return [...(this.#byName.get(name)?.values() ?? [])];
  }

  find({ name, group }: Key): MeshName | undefined {
    return this.#byName.get(name)?.get(group);
  }

  set(item: MeshName): void {
    const groups = this.#byName.get(item.name) ?? new Map<number, MeshName>();
    this.#byName.set(item.name, groups.set(item.group, item));
  }

  delete({ name, group }: Key): void {
    const groups = this.#byName.get(name);
    groups?.delete(group);
    if (groups?.size === 0) this.#byName.delete(name);
  }
}
