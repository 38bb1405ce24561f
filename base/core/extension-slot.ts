import { BugError } from './errors.ts';

/**
 * Holds one optional value that a feature plugs into weir's core. The core must not import features, so it creates a
 * slot and reads it, and the feature fills it at the agent's start. For example, the network code has the slot
 * `requestProxy` for the proxy that enforces rules on HTTP requests. A slot takes at most one value.
 */
export class ExtensionSlot<T> {
  readonly #name: string;
  #value: T | undefined;

  /** `name` identifies the slot in the error of `set`. */
  constructor(name: string) {
    this.#name = name;
  }

  /** The extension, or undefined while the slot is empty. */
  get value(): T | undefined {
    return this.#value;
  }

  /** Sets the extension. Throws BugError if the slot already has one. */
  set(value: T): void {
    if (this.#value !== undefined) throw new BugError(`the extension slot ${this.#name} is already filled`);
    this.#value = value;
  }
}
