/** An event with any number of listeners. They are called in the order in which they were added. */
export class Listeners<Args extends unknown[] = [], Result = void> {
  readonly #listeners: ((...args: Args) => Result)[] = [];

  add(listener: (...args: Args) => Result): void {
    this.#listeners.push(listener);
  }

  /** Returns the results of the listeners, for example promises to wait for. If one throws, the others after it are not called. */
  emit(...args: Args): Result[] {
    return this.#listeners.map((listener) => listener(...args));
  }
}
