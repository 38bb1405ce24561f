/** The objects of one kind, as far as weir uses them. */
import { isDeepStrictEqual } from 'node:util';
import { Listeners } from '../../../base/core/index.ts';
import { type ApiClient, hasStatus } from './api.ts';

export interface Kind<T> {
  /** Also that of its copy on disk. */
  name: string;
  /** Of its objects in all namespaces, such as /api/v1/services. */
  path: string;
  fieldSelector?: string;
  /** Whether it is a custom resource that the cluster may lack. */
  isOptional?: true;
  /** Returns the fields that weir uses, as plain JSON. Must not throw. */
  reduce(object: unknown): T;
}

export interface Change<T> {
  /** NAMESPACE/NAME, or NAME. */
  key: string;
  before?: T;
  now?: T;
}

export interface Collection<T> {
  /** Called with the changes that have arrived together, and after the first list also without any. */
  readonly onChange: Listeners<[changes: Change<T>[]]>;
  /** Whether it has the objects of the API server or of the copy on disk. */
  readonly isKnown: boolean;
  get(key: string): T | undefined;
  entries(): Iterable<[string, T]>;
  /** Asks the API server for an object that the watch has not brought yet. Rejects if it does not answer. */
  fetch(key: string): Promise<T | undefined>;
}

export class Objects<T> implements Collection<T> {
  readonly onChange = new Listeners<[changes: Change<T>[]]>();
  readonly kind: Kind<T>;
  readonly #api: Pick<ApiClient, 'request'>;
  readonly #byKey: Map<string, T>;
  /** For each running `fetch`, the keys that the watch has reported meanwhile. */
  readonly #overtaken = new Set<Set<string>>();
  #isKnown: boolean;

  constructor(kind: Kind<T>, api: Pick<ApiClient, 'request'>, stored?: [string, T][]) {
    this.kind = kind;
    this.#api = api;
    this.#byKey = new Map(stored);
    this.#isKnown = stored !== undefined;
  }

  get isKnown(): boolean {
    return this.#isKnown;
  }

  get size(): number {
    return this.#byKey.size;
  }

  get(key: string): T | undefined {
    return this.#byKey.get(key);
  }

  entries(): Iterable<[string, T]> {
    return this.#byKey.entries();
  }

  async fetch(key: string): Promise<T | undefined> {
    const [name = '', namespace] = key.split('/').map(encodeURIComponent).toReversed();
    const path =
      namespace === undefined
        ? this.kind.path
        : this.kind.path.replace(/[^/]+$/, `namespaces/${namespace}/$&`);
    const reported = new Set<string>();
    this.#overtaken.add(reported);
    try {
      const object = this.kind.reduce(await this.#api.request('GET', `${path}/${name}`));
      // an event may be newer than the answer
      if (!reported.has(key)) this.update(new Map([[key, object]]));
      return object;
    } catch (error) {
      if (hasStatus(error, 404)) return undefined;
      throw error;
    } finally {
      this.#overtaken.delete(reported);
    }
  }

  /** Replaces all objects. */
  replace(all: ReadonlyMap<string, T>): void {
    const gone = [...this.#byKey.keys()].filter((key) => !all.has(key));
    const isFirst = !this.#isKnown;
    this.#isKnown = true;
    this.update(
      new Map<string, T | undefined>([...all, ...gone.map((key) => [key, undefined] as const)]),
      isFirst,
    );
  }

  /** Sets objects, and deletes those without a value. */
  update(objects: ReadonlyMap<string, T | undefined>, isForced = false): void {
    const changes: Change<T>[] = [];
    for (const [key, given] of objects) {
      for (const reported of this.#overtaken) reported.add(key);
      // as on disk, where undefined fields are missing
      const [before, now] = [
        this.#byKey.get(key),
        given === undefined ? given : (JSON.parse(JSON.stringify(given)) as T),
      ];
      if (isDeepStrictEqual(before, now)) continue;
      if (now === undefined) this.#byKey.delete(key);
      else this.#byKey.set(key, now);
      changes.push({ key, ...(before !== undefined && { before }), ...(now !== undefined && { now }) });
    }
    if (changes.length > 0 || isForced) this.onChange.emit(changes);
  }
}
