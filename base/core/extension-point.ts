import { BugError } from './errors.ts';

/**
 * Holds one optional value that a feature plugs into weir's core. The core must not import features, so it creates an
 * extension point and reads it, and the feature fills it at the agent's start. For example, the network code has the
 * point `requestProxy` for the proxy that enforces rules on HTTP requests. A point takes at most one value.
 */
export class ExtensionPoint<T> {
  readonly #name: string;
  #value: T | undefined;

  /** `name` identifies the point in the error of `set`. */
  constructor(name: string) {
    this.#name = name;
  }

  /** The extension, or undefined while the point is empty. */
  get value(): T | undefined {
    return this.#value;
  }

  /** Sets the extension. Throws BugError if the point already has one. */
  set(value: T): void {
    if (this.#value !== undefined) throw new BugError(`the extension point ${this.#name} is already filled`);
    this.#value = value;
  }
}
