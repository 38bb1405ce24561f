/**
 * This host's cache of the Kubernetes objects of one kind, such as all Services, reduced to the fields that weir uses.
 * follower.ts fills it from the API server, and the code for pods, policy and Services reads it and listens for
 * changes.
 */
import { isDeepStrictEqual } from 'node:util';
import { Listeners } from '../../../base/core/index.ts';
import { type ApiClient, hasStatus } from './api.ts';

export interface Kind<T> {
  /** The name of the kind, and of its copy on disk. */
  name: string;
  /** The API path of its objects in all namespaces, such as /api/v1/services. */
  path: string;
  fieldSelector?: string;
  /** Whether it is a custom resource that the cluster may lack. */
  isOptional?: true;
  /** Trims an object from the API server to the fields that weir uses, as plain JSON. Must not throw. */
  reduce(object: unknown): T;
}

/** A change of one object. `before` is missing for a new object, and `now` for a deleted one. */
export interface Change<T> {
  /** The object's key: NAMESPACE/NAME, or NAME. */
  key: string;
  before?: T;
  now?: T;
}

export interface Collection<T> {
  /** Called with the changes that have arrived together. After the first list, it is called even if there are none. */
  readonly onChange: Listeners<[changes: Change<T>[]]>;
  /** Whether the objects were loaded, from the API server or from the copy on disk. */
  readonly isKnown: boolean;
  get(key: string): T | undefined;
  entries(): Iterable<[string, T]>;
  /** Requests an object that the watch has not delivered yet from the API server. Rejects if that does not answer. */
  fetch(key: string): Promise<T | undefined>;
}

export class Objects<T> implements Collection<T> {
  readonly onChange = new Listeners<[changes: Change<T>[]]>();
  readonly kind: Kind<T>;
  readonly #api: Pick<ApiClient, 'request'>;
  readonly #byKey: Map<string, T>;
  /** For each running `fetch`, the keys that the watch has reported meanwhile. */
  readonly #reportedDuringFetch = new Set<Set<string>>();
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
    this.#reportedDuringFetch.add(reported);
    try {
      const object = this.kind.reduce(await this.#api.request('GET', `${path}/${name}`));
      // keep what the watch has reported meanwhile, because it may be newer than this response
      if (!reported.has(key)) this.update(new Map([[key, object]]));
      return object;
    } catch (error) {
      if (hasStatus(error, 404)) return undefined;
      throw error;
    } finally {
      this.#reportedDuringFetch.delete(reported);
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

  /**
   * Sets objects, and deletes the keys whose value is undefined. With `isForced`, it calls the listeners even if
   * nothing has changed.
   */
  update(objects: ReadonlyMap<string, T | undefined>, isForced = false): void {
    const changes: Change<T>[] = [];
    for (const [key, given] of objects) {
      for (const reported of this.#reportedDuringFetch) reported.add(key);
      // round-trip through JSON, which drops undefined fields, so that objects compare equal to those from disk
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
