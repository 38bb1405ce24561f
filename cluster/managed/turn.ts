/** A lock in the shared store, so that members of etcd restart or move one after the other. */
import type { Store } from '../../base/kvstore/index.ts';
import type { Nodes } from '../nodes/nodes.ts';

const KEY = 'etcd/turn';

export class Turn {
  readonly #store: Store;
  readonly #nodes: Pick<Nodes, 'isAbsent'>;
  readonly #node: string;
  /** True at first, because an earlier process may have taken it. */
  #mayHave = true;

  constructor(store: Store, nodes: Pick<Nodes, 'isAbsent'>, node: string) {
    this.#store = store;
    this.#nodes = nodes;
    this.#node = node;
  }

  /** Resolves to false if another host has the turn and still runs. */
  async take(): Promise<boolean> {
    const found = await this.#store.get(KEY);
    const holder = found?.value as string | undefined;
    if (holder !== undefined && holder !== this.#node && !this.#nodes.isAbsent(holder)) return false;
    this.#mayHave = true;
    return this.#store.compareAndSwap(KEY, this.#node, found?.revision ?? 0);
  }

  /** Idempotent. */
  async release(): Promise<void> {
    if (this.#mayHave && (await this.#store.get(KEY))?.value === this.#node) await this.#store.delete(KEY);
    this.#mayHave = false;
  }
}
