/** Finds the selectors of DNS names, such as `*.example.com`, that select a name. */
import { selectsName } from './dns-name.ts';

/** A set of DNS name selectors, as `selectorName` writes them. It is indexed to find a name's selectors among thousands. */
export class NameSelectors implements Iterable<string> {
  /** The selectors, keyed by the labels after the last wildcard: "example.com" for "*.example.com". */
  readonly #byEnd = new Map<string, Set<string>>();

  constructor(selectors: Iterable<string>) {
    for (const selector of selectors) {
      const end = selector.replace(/^.*\*[^.]*\.?/, '');
      this.#byEnd.set(end, (this.#byEnd.get(end) ?? new Set()).add(selector));
    }
  }

  get isEmpty(): boolean {
    return this.#byEnd.size === 0;
  }

  *[Symbol.iterator](): Iterator<string> {
    for (const selectors of this.#byEnd.values()) yield* selectors;
  }

  /** Returns the selectors that select a DNS name, which is in lower case and has no dot at the end. */
  selecting(name: string): string[] {
    const found: string[] = [];
    this.#some(name, (selector) => void found.push(selector));
    return found;
  }

  /** Whether any selector selects such a name. */
  selects(name: string): boolean {
    return this.#some(name, () => true);
  }

  /** Passes each selector of a name to `visit`, until that returns true. This runs for each DNS query. */
  #some(name: string, visit: (selector: string) => true | undefined): boolean {
    const visitEnd = (end: string): boolean => {
      for (const selector of this.#byEnd.get(end) ?? [])
        if (selectsName(selector, name) && visit(selector)) return true;
      return false;
    };
    if (name !== '' && visitEnd('')) return true;
    let at = 0;
    do if (visitEnd(name.slice(at))) return true;
    while ((at = name.indexOf('.', at) + 1) > 0);
    return false;
  }
}
