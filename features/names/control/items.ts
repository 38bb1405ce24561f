/**
 * The items that the resolver should have (resolver/protocol.ts). Each change is sent at once, and a new process gets them
 * all.
 *
 * The agent keeps no copy of a descriptor that it has sent, so that the sockets close with the process, and the datapath
 * sees that no one answers. It opens them again for the next one.
 */
import { closeSync } from 'node:fs';
import { isDeepStrictEqual } from 'node:util';
import { itemKey, type Items, type Kind, KINDS, type ToResolver } from '../resolver/protocol.ts';

/** The kinds of items that consist of descriptors. */
type Held = { [Each in Kind]: Items[Each] extends null ? Each : never }[Kind];

interface Item {
  value: unknown;
  open?: () => number[];
  /** The descriptors that wait for a process. */
  descriptors?: number[] | undefined;
}

/** Sends a message to the running process. Throws KernelError if it cannot take the descriptors. */
export type Send = (message: ToResolver, descriptors?: readonly number[]) => void;

export class ResolverItems {
  readonly #items = new Map(KINDS.map((kind) => [kind, new Map<string, Item>()]));
  #send: Send | undefined;
  /** The items that the process has from an earlier agent, and that this one has not set, by `itemKey`. */
  #inherited = new Map<string, [Kind, string]>();
  /** Whether a process may have any of the sockets, which then cannot be opened a second time. */
  #mayBeHeld: boolean;

  /** `isRunning` says whether a process of an earlier agent runs. */
  constructor(isRunning: boolean) {
    this.#mayBeHeld = isRunning;
  }

  get<Each extends Kind>(kind: Each, key: string): Items[Each] | undefined {
    return this.#of(kind).get(key)?.value as Items[Each] | undefined;
  }

  /** `value` must not change afterwards. */
  set<Each extends Exclude<Kind, Held>>(kind: Each, key: string, value: Items[Each]): void {
    const isSame = isDeepStrictEqual(this.get(kind, key), value);
    this.#of(kind).set(key, { value });
    if (!isSame) this.#sendItem(kind, key, { value });
  }

  /** Sets an item with descriptors, unless it exists. They are open when this returns. Throws as `open` does. */
  hold(kind: Held, key: string, open: () => number[]): void {
    if (this.#of(kind).has(key)) return;
    const isHeld = this.#mayBeHeld || this.#inherited.delete(itemKey(kind, key));
    const item = { value: null, open, descriptors: isHeld ? undefined : open() };
    if (!isHeld) this.#sendItem(kind, key, item);
    this.#of(kind).set(key, item);
  }

  delete(kind: Kind, key: string): void {
    const item = this.#of(kind).get(key);
    if (item !== undefined) closeDescriptors(item);
    const wasInherited = this.#inherited.delete(itemKey(kind, key));
    if (this.#of(kind).delete(key) || wasInherited) this.#send?.({ type: 'delete', kind, key });
  }

  /** Deletes all items of a kind but those with these keys. */
  keep(kind: Kind, keys: Pick<ReadonlySet<string>, 'has'>): void {
    for (const key of this.#of(kind).keys()) if (!keys.has(key)) this.delete(kind, key);
  }

  clear(): void {
    for (const kind of KINDS.toReversed()) this.keep(kind, new Set());
  }

  /**
   * Sends all items to a process that has those in `present`. Returns the errors for the descriptors that cannot be opened.
   * These items are deleted, so that the next `hold` tries again.
   */
  connect(send: Send, present: readonly [Kind, string][]): unknown[] {
    [this.#send, this.#mayBeHeld] = [send, false];
    this.#inherited = new Map(present.map((item) => [itemKey(...item), item]));
    const errors: unknown[] = [];
    for (const [kind, items] of this.#items) {
      for (const [key, item] of items) {
        if (item.open !== undefined && this.#inherited.delete(itemKey(kind, key))) continue;
        try {
          item.descriptors ??= item.open?.();
          this.#sendItem(kind, key, item);
        } catch (error) {
          this.delete(kind, key);
          errors.push(error);
        }
      }
    }
    return errors;
  }

  /** Call it when the connection has ended. `isRunning` says whether its process may still run. */
  disconnect(isRunning: boolean): void {
    [this.#send, this.#mayBeHeld] = [undefined, isRunning];
    this.#inherited.clear();
  }

  /** Deletes what only an earlier agent has set. Call it when this one has had the time to set everything. */
  deleteInherited(): void {
    for (const [kind, key] of [...this.#inherited.values()].toReversed()) this.delete(kind, key);
  }

  #of(kind: Kind): Map<string, Item> {
    return this.#items.get(kind)!;
  }

  #sendItem(kind: Kind, key: string, item: Item): void {
    const { value, descriptors } = item;
    if (this.#send === undefined) return;
    this.#inherited.delete(itemKey(kind, key));
    try {
      this.#send({ type: 'set', kind, key, value, hasDescriptors: descriptors !== undefined }, descriptors);
    } finally {
      closeDescriptors(item);
    }
  }
}

function closeDescriptors(item: Item): void {
  for (const fd of item.descriptors ?? []) closeSync(fd);
  item.descriptors = undefined;
}
