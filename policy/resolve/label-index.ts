/**
 * Parses the labels of a container once, so that the selectors of many policy rules can look them up quickly. A label
 * has the form `source:key=value`. The source says who has set it, as in `container:app=web` for a Docker label and
 * `weir:network=shop` for one of weir's own. A key can have several values, such as one for each network.
 */
// past the index: the web page loads this file
import { NETWORK_LABEL, parseLabel } from '../../base/identity/label.ts';

const NONE: ReadonlySet<string> = new Set();

/**
 * Looks up label values by `source:key`, or by `any:key` for all sources. `any:` does not find `weir:` and `reserved:`
 * labels, so that a container label and a label set by weir are never confused.
 */
export class LabelIndex {
  /** Caches one index per label array. Label arrays of identities never change. */
  static readonly #cache = new WeakMap<readonly string[], LabelIndex>();
  readonly #values = new Map<string, Set<string>>();

  private constructor(labels: readonly string[]) {
    for (const text of labels) {
      const { source, key, value } = parseLabel(text);
      this.#add(`${source}:${key}`, value);
      if (source !== 'weir' && source !== 'reserved') this.#add(`any:${key}`, value);
    }
  }

  static of(labels: readonly string[]): LabelIndex {
    let index = LabelIndex.#cache.get(labels);
    if (index === undefined) LabelIndex.#cache.set(labels, (index = new LabelIndex(labels)));
    return index;
  }

  /** Returns the values of a key, or undefined if there is no such label. */
  values(name: string): ReadonlySet<string> | undefined {
    return this.#values.get(name);
  }

  entries(): Iterable<[name: string, values: ReadonlySet<string>]> {
    return this.#values.entries();
  }

  /** Yields all labels as "name=value". */
  *texts(): Generator<string> {
    for (const [name, values] of this.#values) for (const value of values) yield `${name}=${value}`;
  }

  get networks(): ReadonlySet<string> {
    return this.#values.get(NETWORK_LABEL) ?? NONE;
  }

  #add(name: string, value: string): void {
    const values = this.#values.get(name);
    if (values === undefined) this.#values.set(name, new Set([value]));
    else values.add(value);
  }
}
