/** What this host knows of the API server's objects, and how current that is. */
import { join } from 'node:path';
import {
  type api,
  describeError,
  type Log,
  type Supervisor,
  type Task,
  tryAddress,
} from '../../../base/core/index.ts';
import { ApiClient, ApiError } from './api.ts';
import { type Collection, type Kind, Objects } from './collection.ts';
import { DiskCopy } from './disk-copy.ts';
import { Events, type ObjectReference } from './events.ts';
import { Follower } from './follower.ts';
import { readKubeconfig } from './kubeconfig.ts';

/** A watch is silent both without changes and without a path to the server, so the server is asked at this interval. */
const PING_MS = 5_000;
/** A copy is written again after this multiple of the time that its last write took. */
const WRITE_PAUSE = 10;

export interface ViewOptions {
  /** For the copies. It must exist. */
  folder: string;
  kubeconfig: string;
  nodeName: string | undefined;
  supervisor: Supervisor;
  log: Log;
}

interface Watched {
  follower: Follower<unknown>;
  copy: DiskCopy<unknown>;
  isSaved: boolean;
  /** Earliest time of the next write, by `performance.now()`. */
  nextWrite: number;
  saving?: Task;
}

export class View {
  readonly #options: ViewOptions;
  readonly #api: ApiClient;
  readonly #events: Events;
  readonly #watched = new Map<string, Watched>();
  #tasks: Task[] = [];
  #sending: Task | undefined;

  constructor(options: ViewOptions) {
    this.#options = options;
    this.#api = new ApiClient(() => readKubeconfig(options.kubeconfig));
    this.#events = new Events(this.#api, options.nodeName);
  }

  /** Returns the objects of a kind, at first those of its copy on disk. Call it before `start`. */
  watch<T>(kind: Kind<T>): Collection<T> {
    const watched = this.#watched.get(kind.name) ?? this.#add(kind);
    return watched.follower.objects as Objects<T>;
  }

  /** Undefined if the credentials have no address, but a name. */
  get server(): { address: string; port: number } | undefined {
    const { hostname = '', port } = this.#api.server ?? {};
    const address = tryAddress(hostname.replaceAll(/[[\]]/g, ''));
    return address === undefined ? undefined : { address, port: Number(port || 443) };
  }

  /** Posts a warning about an object, once. */
  event(object: ObjectReference, reason: string, message: string): void {
    if (this.#events.add(object, reason, message)) this.#sending?.wake();
  }

  /** Returns the JSON of the answer. PATCH sends a merge patch. Rejects with ApiError, or if the server is away. */
  request(method: string, path: string, body?: object): Promise<unknown> {
    return this.#api.request(method, path, body);
  }

  /** Starts to follow the API server. */
  start(): void {
    const { supervisor } = this.#options;
    const send = (signal: AbortSignal): Promise<number | void> =>
      this.#events.send(signal).catch(() => PING_MS);
    this.#sending = supervisor.start({ name: 'post Events', run: send });
    const ping = { name: 'ask the API server', afterMs: PING_MS, everyMs: PING_MS };
    this.#tasks = [this.#sending, supervisor.start({ ...ping, run: (signal) => this.#ping(signal) })];
    for (const [name, watched] of this.#watched) {
      const save = (): Promise<number | undefined> => this.#save(watched);
      watched.saving = supervisor.start({
        name: `store the copy of ${name}`,
        run: save,
        maxRetryMs: PING_MS,
      });
      const run = (signal: AbortSignal): Promise<number> => watched.follower.run(signal);
      this.#tasks.push(watched.saving, supervisor.start({ name: `watch ${name}`, run }));
    }
  }

  async stop(): Promise<void> {
    await Promise.all(this.#tasks.map((task) => task.stop()));
    this.#api.disconnect();
    const all = [...this.#watched.values()];
    await Promise.allSettled(all.map((watched) => this.#save({ ...watched, nextWrite: 0 })));
  }

  status(): api.Component {
    const all = [...this.#watched.values()].map(({ follower }) => follower);
    const server = this.#api.server?.origin ?? 'the API server';
    const stale = all.filter(({ problem }) => problem !== undefined);
    if (stale.length === 0) {
      const counts = all.map(({ objects }) => `${objects.size} ${objects.kind.name}`).join(', ');
      return {
        state: 'ok',
        message: `the view of ${server} is current: ${counts}`,
        details: { ageSeconds: 0 },
      };
    }
    const what =
      stale.length === all.length ? '' : `${stale.map(({ objects }) => objects.kind.name).join(', ')} of `;
    const reason = `cannot watch ${what}${server}: ${stale[0]?.problem}`;
    if (stale.some(({ objects }) => !objects.isKnown))
      return { state: 'failure', message: `${reason}; this host has no copy of its objects` };
    const ageSeconds = Math.max(
      0,
      Math.round((Date.now() - Math.min(...stale.map(({ seenAt = 0 }) => seenAt))) / 1000),
    );
    const message = `${reason}; the view is ${ageSeconds} s old and stays in force, and new pods may not start`;
    return { state: 'warning', message, details: { ageSeconds } };
  }

  #add(kind: Kind<unknown>): Watched {
    const { folder, log } = this.#options;
    const copy = new DiskCopy(join(folder, `${kind.name}.copy.json`), log);
    const stored = copy.read();
    const objects = new Objects(kind, this.#api, stored?.objects);
    const watched: Watched = {
      follower: new Follower(objects, this.#api, stored?.seenAt),
      copy,
      isSaved: true,
      nextWrite: 0,
    };
    objects.onChange.add(() => {
      watched.isSaved = false;
      watched.saving?.wake();
    });
    this.#watched.set(kind.name, watched);
    return watched;
  }

  /** Returns the delay if the write has to wait. */
  async #save(watched: Watched): Promise<number | undefined> {
    const { follower, copy } = watched;
    const start = performance.now();
    if (watched.isSaved || !follower.objects.isKnown) return undefined;
    if (start < watched.nextWrite) return watched.nextWrite - start;
    watched.isSaved = true;
    const written = copy.write(follower.objects.entries());
    watched.nextWrite = start + WRITE_PAUSE * (performance.now() - start);
    try {
      await written;
      return undefined;
    } catch (error) {
      watched.isSaved = false;
      throw error;
    }
  }

  /** Any answer shows that the path works. Without one, the watches start again. */
  async #ping(stop: AbortSignal): Promise<void> {
    const limit = new AbortController();
    const abort = (): void => limit.abort(new Error('it does not answer'));
    const timer = setTimeout(abort, PING_MS);
    stop.addEventListener('abort', abort);
    const error = await this.#api.request('GET', '/version', undefined, limit.signal).then(
      () => undefined,
      (reason: unknown) => (reason instanceof ApiError ? undefined : reason),
    );
    clearTimeout(timer);
    stop.removeEventListener('abort', abort);
    if (error !== undefined) this.#api.disconnect();
    for (const { follower, copy, isSaved } of this.#watched.values()) {
      if (error !== undefined) follower.problem = describeError(error);
      if (follower.problem !== undefined) continue;
      follower.seenAt = Date.now();
      if (isSaved) copy.touch();
    }
  }
}
