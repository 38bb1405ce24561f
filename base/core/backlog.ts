/**
 * A queue that handles large batches of items gradually, because thousands at once would stall the agent's only thread.
 * The agent uses it for the containers of other hosts and clusters, which can change by the thousand.
 */
import { setImmediate as nextTurn } from 'node:timers/promises';
import { inTurns, type Steps } from './steps.ts';

/** Up to this many items are handled synchronously, so that small changes are in force when `add` returns. */
const AT_ONCE = 100;

export class Backlog<Item> {
  readonly #items = new Set<Item>();
  readonly #handle: (item: Item) => void;
  #running: Promise<void> | undefined;

  /** `handle` must not throw. It should read the present state of its item, which may have changed since `add`. */
  constructor(handle: (item: Item) => void) {
    this.#handle = handle;
  }

  /** A promise that resolves when the queue is empty; undefined if it is empty now. */
  get pending(): Promise<void> | undefined {
    return this.#running;
  }

  /** Queues the items, which are handled in order. An item that is already queued keeps its position. */
  add(items: Iterable<Item>): void {
    for (const item of items) this.#items.add(item);
    if (this.#running !== undefined) return;
    if (this.#items.size > AT_ONCE) this.#running = this.#handleLater();
    else for (const item of this.#items) this.#take(item);
  }

  /** Removes an item from the queue. */
  delete(item: Item): void {
    this.#items.delete(item);
  }

  clear(): void {
    this.#items.clear();
  }

  #take(item: Item): void {
    this.#items.delete(item);
    this.#handle(item);
  }

  async #handleLater(): Promise<void> {
    // Finding so many items has made this turn of the event loop long, so let other work run first. That takes two pauses:
    // if this code runs for a timer or for input, the first one ends within the same turn.
    await nextTurn();
    await nextTurn();
    await inTurns(this.#handleAll());
  }

  *#handleAll(): Steps<void> {
    try {
      for (const item of this.#items) {
        this.#take(item);
        yield;
      }
    } finally {
      this.#running = undefined;
    }
  }
}
