/**
 * Translates one policy object of Kubernetes, such as a NetworkPolicy, into the rules that enforce it on this host, and
 * keeps them current. It parses the object, and "expands" it: references to Services, named ports and the like are
 * replaced by their present values (`Facts`).
 *
 * The object may be invalid, need the HTTP proxy on a host that has none, or not fit into the BPF maps. Ignoring it
 * would leave its pods unprotected, so it then gets "closed" rules, which select the pods but allow nothing.
 */
import { describeError } from '../../../base/core/index.ts';
import { type ApiObject, type ApiPolicy, parseApiObject, type Rule } from '../../../policy/index.ts';
import { Expansion } from './expansion.ts';
import type { Facts } from './facts.ts';
import type { IpBlock } from './ip-blocks.ts';

export interface TranslationOptions {
  facts: Facts;
  /** Throws if this host lacks the proxy for these rules. */
  requireProxy: (rules: readonly Rule[]) => void;
}

export class Translation {
  readonly object: ApiObject;
  /** The reason why the object does not fit into the maps. While it is set, the object allows nothing. */
  excess: string | undefined;
  readonly #options: TranslationOptions;
  #parsed: ApiPolicy;
  #lacksProxy = false;
  #expansion: Expansion;
  #rules: readonly Rule[];
  #closed: Rule[] | undefined;

  constructor(object: ApiObject, options: TranslationOptions) {
    this.object = object;
    this.#options = options;
    this.#parsed = this.#parse();
    this.#expansion = new Expansion(object.kind, this.#parsed.rules, options.facts);
    this.#rules = this.#expansion.rules;
  }

  get title(): string {
    const { kind, namespace, name } = this.object;
    return `${kind} ${namespace === undefined ? '' : `${namespace}/`}${name}`;
  }

  /** The reason why the object is not enforced as it is written. */
  get problem(): string | undefined {
    return this.excess ?? this.#parsed.problem;
  }

  /** The rules to enforce. An unchanged rule stays the same object, so callers can compare by identity. */
  get rules(): readonly Rule[] {
    if (this.excess === undefined) return this.#rules;
    if (this.#closed !== undefined) return this.#closed;
    const { rules } = parseApiObject(this.object, { problem: this.excess, keepsDenials: false });
    return (this.#closed = new Expansion(this.object.kind, rules, this.#options.facts).rules);
  }

  get blocks(): readonly IpBlock[] {
    return this.excess === undefined ? this.#expansion.blocks : [];
  }

  /**
   * Expands the rules again if they depend on one of the changed `topics`, which are names of facts such as
   * `service shop/db`. Without `topics`, every fact counts as changed. Returns whether the rules have changed.
   */
  follow(topics?: ReadonlySet<string>): boolean {
    for (const topic of this.#expansion.uses) if (topics?.has(topic) ?? true) return this.#expand();
    return false;
  }

  /**
   * Clears `excess`, and checks again for a missing proxy, because both problems may have ended. Returns whether its
   * rules have changed.
   */
  retry(): boolean {
    const wasClosed = this.excess !== undefined;
    this.excess = undefined;
    if (!this.#lacksProxy) return wasClosed;
    this.#parsed = this.#parse();
    return this.#expand() || wasClosed;
  }

  #parse(): ApiPolicy {
    const parsed = parseApiObject(this.object);
    try {
      this.#options.requireProxy(parsed.rules);
      this.#lacksProxy = false;
      return parsed;
    } catch (error) {
      this.#lacksProxy = true;
      return parseApiObject(this.object, { problem: describeError(error), keepsDenials: true });
    }
  }

  #expand(): boolean {
    const before = this.#rules;
    // Reuses the objects of unchanged rules, as `rules` promises.
    const known = new Map(before.map((rule) => [JSON.stringify(rule), rule]));
    this.#expansion = new Expansion(this.object.kind, this.#parsed.rules, this.#options.facts);
    this.#rules = this.#expansion.rules.map((rule) => known.get(JSON.stringify(rule)) ?? rule);
    return !isSameList(before, this.#rules);
  }
}

export function isSameList<T>(some: readonly T[], others: readonly T[]): boolean {
  return some.length === others.length && some.every((each, at) => each === others[at]);
}
