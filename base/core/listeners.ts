/**
 * A small typed event emitter for one event. Listeners are called in the order in which they were added.
 *
 * All parts of weir's agent report their changes with it. Code that must react at once adds a listener. Code that runs
 * periodically compares `count` with the value that it saw last, and skips its work if that is the same.
 */
export class Listeners<Args extends unknown[] = [], Result = void> {
  readonly #listeners: ((...args: Args) => Result)[] = [];
  #count = 0;

  /** How often the event has occurred. */
  get count(): number {
    return this.#count;
  }

  add(listener: (...args: Args) => Result): void {
    this.#listeners.push(listener);
  }

  /** Returns the results of the listeners, for example promises to wait for. If one throws, the others after it are not called. */
  emit(...args: Args): Result[] {
    this.#count++;
    return this.#listeners.map((listener) => listener(...args));
  }
}
