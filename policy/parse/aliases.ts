/**
 * Resolves YAML aliases (`*name`) in a policy file to the values of their anchors (`&name`). It also adds up how long
 * the file would be with all aliases written out, so that the caller can refuse a small file that would expand to
 * gigabytes (the "billion laughs" attack).
 */
import type { Alias, Node } from 'yaml';
import { yaml } from '../../base/core/index.ts';

/** The most characters that the aliases of a file may expand to. Aliases of aliases grow exponentially. */
export const MAX_EXPANSION = 16 * 1024 * 1024;

export class Aliases {
  readonly #targets = new Map<unknown, Node>();
  /** The anchors of the current document, with the length of their values if the aliases in them are written out. */
  readonly #anchors = new Map<string, { node: Node; length: number }>();
  #expansion = 0;
  /** The first alias that exceeds MAX_EXPANSION. */
  excess: Alias | undefined;

  /** Reads the anchors and aliases of a document, in time proportional to its text. */
  add(root: unknown): void {
    this.#anchors.clear();
    this.#visit(root);
  }

  /** Returns the value of an alias. Other nodes, and aliases without an earlier anchor, are returned unchanged. */
  resolve(node: unknown): unknown {
    return this.#targets.get(node) ?? node;
  }

  /** Whether an alias refers to the node. */
  isUsed(node: unknown): boolean {
    return [...this.#targets.values()].some((target) => target === node);
  }

  #visit(node: unknown): void {
    const { isAlias, isCollection, isNode, isPair } = yaml();
    if (isPair(node)) for (const part of [node.key, node.value]) this.#visit(part);
    else if (isAlias(node)) this.#link(node);
    else if (isNode(node)) {
      const { anchor, range } = node;
      const before = this.#expansion;
      if (anchor !== undefined) this.#anchors.delete(anchor); // a value cannot contain itself
      if (isCollection(node)) for (const item of node.items) this.#visit(item);
      // If a nested anchor has the same name, that later one wins.
      if (anchor === undefined || this.#anchors.has(anchor)) return;
      const length = (range ? range[1] - range[0] : 0) + this.#expansion - before;
      this.#anchors.set(anchor, { node, length });
    }
  }

  #link(alias: Alias): void {
    const anchor = this.#anchors.get(alias.source);
    if (anchor === undefined) return;
    this.#targets.set(alias, anchor.node);
    this.#expansion += anchor.length;
    if (this.#expansion > MAX_EXPANSION) this.excess ??= alias;
  }
}
