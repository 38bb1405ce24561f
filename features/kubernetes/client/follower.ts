/**
 * Keeps this host's cache of one kind of Kubernetes objects, such as all Services, equal to the API server, as
 * client-go's reflector does. It lists the objects once, and then watches for changes from the list's resource version.
 * After an error, it resumes the watch if it can, and lists again only if it must.
 *
 * The API server answers 410 if a watch starts from a version that it no longer has, and 429 if it is overloaded.
 */
import { backoffMs, describeError } from '../../../base/core/index.ts';
import { type ApiClient, ApiError, hasStatus, retryDelay } from './api.ts';
import type { Objects } from './collection.ts';

const PAGE = 500;
/** The longest duration of a watch. Each watch requests a random one between half of this and all of it. */
const WATCH_SECONDS = 600;
const [FIRST_RETRY_MS, MAX_RETRY_MS] = [100, 3_000];
/** Time until a custom resource that is missing is looked for again. */
const MISSING_MS = 5_000;
/** The number of failed watches from one resource version after which the objects are listed again. */
const MAX_FAILURES = 5;

interface Metadata {
  name?: string;
  namespace?: string;
  resourceVersion?: string;
  continue?: string;
}

interface WatchEvent {
  type: 'ADDED' | 'MODIFIED' | 'DELETED' | 'BOOKMARK' | 'ERROR';
  object: { metadata: Metadata; code?: number; message?: string; details?: { retryAfterSeconds?: number } };
}

export class Follower<T> {
  readonly objects: Objects<T>;
  /** Why the objects may be outdated; undefined while they are current. */
  problem: string | undefined = 'it has not answered yet';
  /** The last time at which the objects were known to be current, in ms since 1970. */
  seenAt: number | undefined;
  readonly #api: Pick<ApiClient, 'request' | 'watch'>;
  /** The resource version from which the watch continues; undefined if a list is needed. */
  #version: string | undefined;
  /**
   * Whether the API server may have restarted since the last watch, perhaps from a backup. Any error but 429 sets it.
   */
  #mayHaveRestarted = false;
  #failures = 0;
  /** The runs that have failed since a watch last delivered an event. */
  #failedRuns = 0;

  constructor(objects: Objects<T>, api: Pick<ApiClient, 'request' | 'watch'>, seenAt?: number) {
    this.objects = objects;
    this.#api = api;
    this.seenAt = seenAt;
  }

  /**
   * Follows the objects until the watch ends. Resolves to the milliseconds to wait before the next call. Never rejects.
   */
  async run(signal: AbortSignal): Promise<number> {
    try {
      if (this.#mayHaveRestarted && (await this.#isAhead(signal))) this.#version = undefined;
      this.#mayHaveRestarted = false;
      this.#version ??= await this.#list(signal);
      await this.#watch(signal);
      return FIRST_RETRY_MS;
    } catch (error) {
      if (this.#needsList(error)) [this.#version, this.#failures] = [undefined, 0];
      this.#mayHaveRestarted ||= !hasStatus(error, 429);
      if (this.objects.kind.isOptional === true && hasStatus(error, 404)) return this.#noteMissing();
      // An expired version (410) is routine, and counts as a problem only if it follows another failure.
      if (!hasStatus(error, 410) || this.#failedRuns > 0) this.problem = describeError(error);
      // The jitter takes off up to half, so the shortest delay is `FIRST_RETRY_MS`.
      const delayMs = backoffMs(++this.#failedRuns, 2 * FIRST_RETRY_MS, MAX_RETRY_MS);
      return retryDelay(error, delayMs * (0.5 + Math.random() / 2));
    }
  }

  /**
   * Returns whether an error requires a new list. Otherwise the watch resumes: lists from all nodes would add to the
   * load of a struggling server.
   */
  #needsList(error: unknown): boolean {
    return hasStatus(error, 404, 410) || error instanceof SyntaxError || this.#failures >= MAX_FAILURES;
  }

  /**
   * Resolves to whether this host's version is newer than the server's, as after a restore from a backup. The server
   * would accept such a watch, and report nothing.
   */
  async #isAhead(signal: AbortSignal): Promise<boolean> {
    if (this.#version === undefined) return false;
    const page = await this.#api.request('GET', this.#path({ limit: 1 }), undefined, signal);
    return Number(this.#version) > Number((page as { metadata: Metadata }).metadata.resourceVersion);
  }

  /**
   * Treats a custom resource that the cluster lacks as one without objects. Returns the milliseconds to wait before the
   * next attempt.
   */
  #noteMissing(): number {
    this.#noteCurrent();
    this.objects.replace(new Map());
    return MISSING_MS;
  }

  #noteCurrent(): void {
    this.problem = undefined;
    this.seenAt = Date.now();
  }

  /** Lists all objects, and resolves to the list's resource version. */
  async #list(signal: AbortSignal): Promise<string> {
    const { kind } = this.objects;
    const all = new Map<string, T>();
    let metadata: Metadata = {};
    do {
      const path = this.#path({ limit: PAGE, continue: metadata.continue });
      const page = (await this.#api.request('GET', path, undefined, signal)) as {
        metadata: Metadata;
        items: WatchEvent['object'][] | null;
      };
      for (const item of page.items ?? []) all.set(objectKey(item.metadata), kind.reduce(item));
      ({ metadata } = page);
    } while (metadata.continue);
    this.objects.replace(all);
    return metadata.resourceVersion ?? '';
  }

  async #watch(signal: AbortSignal): Promise<void> {
    const seconds = Math.round(WATCH_SECONDS * (0.5 + Math.random() / 2));
    const path = this.#path({ watch: 1, allowWatchBookmarks: 'true', resourceVersion: this.#version });
    for await (const batch of this.#api.watch(path, seconds, signal)) {
      const events = batch as WatchEvent[];
      this.#apply(events.filter(({ type }) => type !== 'ERROR'));
      const failure = events.find(({ type }) => type === 'ERROR');
      if (failure !== undefined) this.#fail(failure.object);
      this.#noteCurrent();
      if (events.length > 0) this.#failedRuns = 0;
    }
  }

  #fail({ code = 500, message = 'the watch has failed', details }: WatchEvent['object']): never {
    if (code !== 429) this.#failures++;
    throw new ApiError(code, message, details?.retryAfterSeconds);
  }

  #apply(events: readonly WatchEvent[]): void {
    if (events.length === 0) return;
    this.#version = undefined; // in case that the update fails halfway
    const changed = new Map<string, T | undefined>();
    for (const { type, object } of events)
      if (type !== 'BOOKMARK')
        changed.set(
          objectKey(object.metadata),
          type === 'DELETED' ? undefined : this.objects.kind.reduce(object),
        );
    this.objects.update(changed);
    this.#version = events.at(-1)?.object.metadata.resourceVersion;
    this.#failures = 0;
  }

  #path(query: Record<string, string | number | undefined>): string {
    const { path, fieldSelector } = this.objects.kind;
    const given = Object.entries({ ...query, fieldSelector }).filter(([, value]) => value !== undefined);
    return `${path}?${given.map(([key, value = '']) => `${key}=${encodeURIComponent(value)}`).join('&')}`;
  }
}

function objectKey({ namespace, name = '' }: Metadata): string {
  return namespace === undefined ? name : `${namespace}/${name}`;
}
