/**
 * Keeps the containers that can be backends of services, indexed by network and by container. A member is a container
 * on one weir network, on this host or another one, so a container on two networks is two members. A member's `key` is
 * the id of its endpoint.
 */
import type { Member } from './contract.ts';

export class Members {
  readonly #byKey = new Map<string, Member>();
  readonly #byNetwork = new Map<string, Map<string, Member>>();
  readonly #localByNetwork = new Map<string, Map<string, Member>>();
  readonly #byContainer = new Map<string, Map<string, Member>>();

  find(key: string): Member | undefined {
    return this.#byKey.get(key);
  }

  /** Returns the members of a network in the order in which they joined. */
  onNetwork(id: string): Member[] {
    return [...(this.#byNetwork.get(id)?.values() ?? [])];
  }

  /** Whether a container of this host is on a network. */
  hasLocal(id: string): boolean {
    return this.#localByNetwork.has(id);
  }

  /** Returns the container's members, one for each network. */
  ofContainer(id: string): Member[] {
    return [...(this.#byContainer.get(id)?.values() ?? [])];
  }

  containers(): string[] {
    return [...this.#byContainer.keys()];
  }

  /** Adds or replaces a member. */
  set(member: Member): void {
    const known = this.#byKey.get(member.key);
    if (known !== undefined && known.containerId !== member.containerId) this.delete(member.key);
    this.#byKey.set(member.key, member);
    add(this.#byNetwork, member.networkId, member);
    if (member.node === undefined) add(this.#localByNetwork, member.networkId, member);
    else remove(this.#localByNetwork, member.networkId, member.key);
    add(this.#byContainer, member.containerId, member);
  }

  delete(key: string): void {
    const member = this.#byKey.get(key);
    if (member === undefined) return;
    this.#byKey.delete(key);
    remove(this.#byNetwork, member.networkId, key);
    remove(this.#localByNetwork, member.networkId, key);
    remove(this.#byContainer, member.containerId, key);
  }
}

type Index = Map<string, Map<string, Member>>;

function add(index: Index, id: string, member: Member): void {
  const members = index.get(id) ?? new Map<string, Member>();
  index.set(id, members.set(member.key, member));
}

function remove(index: Index, id: string, key: string): void {
  const members = index.get(id);
  members?.delete(key);
  if (members?.size === 0) index.delete(id);
}
