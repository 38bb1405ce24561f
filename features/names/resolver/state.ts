/** The items that the resolver has got from the agent (protocol.ts), with the indexes that queries need. */
import { type Cidr, PrefixTable } from '../../../base/core/index.ts';
import { externalTest, type Grants, NameGrants, NameSelectors, siteRanges } from '../../../policy/index.ts';
import type { Host, Items, Kind, Subject } from './protocol.ts';

const NO_HOST: Host = { inside: [], nameless: [], addresses: [], hasMesh: false, directDomains: [] };

/** Returns a function that computes its result once for each value of an item. */
function onceEach<Value extends object, Result>(compute: (value: Value) => Result): (value: Value) => Result {
  const results = new WeakMap<Value, Result>();
  return (value) => results.get(value) ?? results.set(value, compute(value)).get(value)!;
}

export interface HostIndex extends Host {
  isExternal: (address: string) => boolean;
  /** Whether the datapath knows an address by its own identity, whatever name has led there. */
  isNameless: (address: string) => boolean;
  site: readonly Cidr[];
}

const indexHost = onceEach((host: Host): HostIndex => {
  const isExternal = externalTest(host.inside);
  const nameless = new PrefixTable(host.nameless.map((address) => [address, true] as const));
  const isNameless = (address: string): boolean => !isExternal(address) || nameless.find(address) === true;
  return { ...host, isExternal, isNameless, site: siteRanges(host.addresses) };
});

export interface SubjectIndex extends Omit<Subject, 'grants'> {
  grants: NameGrants;
  /** The inverse of `peers`. */
  grantsOf: ReadonlyMap<number, Grants>;
}

const indexSubject = onceEach((subject: Subject): SubjectIndex => ({
  ...subject,
  grants: new NameGrants(subject.grants),
  grantsOf: new Map(Array.from(subject.peers, ([grants, id]) => [id, grants])),
}));

const indexSelectors = onceEach((selectors: readonly string[]) => new NameSelectors(selectors));

export class ResolverState {
  /** Changes with each item, so that caches can be dropped. */
  version = 0;
  readonly #items = new Map<Kind, Map<string, unknown>>();

  all<Each extends Kind>(kind: Each): ReadonlyMap<string, Items[Each]> {
    return this.#ofKind(kind) as Map<string, Items[Each]>;
  }

  get<Each extends Kind>(kind: Each, key: string): Items[Each] | undefined {
    return this.all(kind).get(key);
  }

  list(): [Kind, string][] {
    return [...this.#items].flatMap(([kind, items]) =>
      Array.from(items.keys(), (key): [Kind, string] => [kind, key]),
    );
  }

  /** Sets an item, or deletes it if `value` is undefined. */
  set(kind: Kind, key: string, value: unknown): void {
    if (value === undefined) this.#ofKind(kind).delete(key);
    else this.#ofKind(kind).set(key, value);
    this.version++;
  }

  get host(): HostIndex {
    return indexHost(this.get('host', '') ?? NO_HOST);
  }

  subject(identity: number): SubjectIndex | undefined {
    const subject = this.get('subject', String(identity));
    return subject && indexSubject(subject);
  }

  /** Returns a list of name patterns. An unknown one selects nothing. */
  selectors(key: string): NameSelectors {
    return indexSelectors(this.get('selectors', key) ?? []);
  }

  /** Whether Docker's server answers a name for the client with this address. */
  isSibling(client: string, name: string): boolean {
    const { networks = [], links = [] } = this.get('siblings', client) ?? {};
    return links.includes(name) || networks.some((network) => this.get('names', network)?.has(name) === true);
  }

  #ofKind(kind: Kind): Map<string, unknown> {
    return this.#items.get(kind) ?? this.#items.set(kind, new Map()).get(kind)!;
  }
}
