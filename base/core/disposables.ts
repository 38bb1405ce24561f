/** Collects resources that end together. It stands in for `DisposableStack`, which Node.js has only since version 24. */
export class Disposables implements Disposable {
  readonly #resources: Disposable[] = [];

  /** Adds a resource, and returns it. */
  use<Resource extends Disposable | undefined>(resource: Resource): Resource {
    if (resource !== undefined) this.#resources.push(resource);
    return resource;
  }

  /** Disposes of each resource once, the last one first, even if another one throws. */
  [Symbol.dispose](): void {
    try {
      this.#resources.pop()?.[Symbol.dispose]();
    } finally {
      if (this.#resources.length > 0) this[Symbol.dispose]();
    }
  }
}
