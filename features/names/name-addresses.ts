/** The addresses of each name of local containers. Containers can share a name, as replicas do. */
import type { ServiceName } from '../../network/datapath/index.ts';

export class NameAddresses {
  /** "GROUP NAME" → name. */
  readonly #names = new Map<string, ServiceName>();
  /** The names that the datapath does not have yet. One without addresses has to be removed there. */
  readonly #unwritten = new Map<string, ServiceName>();

  get isWritten(): boolean {
    return this.#unwritten.size === 0;
  }

  /** Applies `change` to the addresses of a name in a network group. */
  change(group: number, name: string, change: (addresses: readonly string[]) => string[]): void {
    const key = `${group} ${name}`;
    const next = { name, group, addresses: change(this.#names.get(key)?.addresses ?? []) };
    if (next.addresses.length > 0) this.#names.set(key, next);
    else this.#names.delete(key);
    this.#unwritten.set(key, next);
  }

  /** Passes each changed name to `write`. If that throws, the next call continues with the same name. */
  writeChanges(write: (name: ServiceName) => void): void {
    for (const [key, name] of this.#unwritten) {
      write(name);
      this.#unwritten.delete(key);
    }
  }
}
