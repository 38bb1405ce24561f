/**
 * The "view" is this host's cache of the objects in Kubernetes' API server, from which the agent gets pods, policy and
 * Services. This file runs one watch for each kind of object, and reports in `weir status` how current the cache is. It
 * also writes each kind to a file, its "copy", so that the agent can start and enforce policy while the API server is
 * down.
 *
 * In the other direction, it posts Kubernetes Events, which show authors the problems with their objects.
 */
import { createHash } from 'node:crypto';
import { readFileSync, statSync, utimesSync } from 'node:fs';
import { join } from 'node:path';
import {
  type api,
  describeError,
  type Log,
  type Supervisor,
  type Task,
  tryAddress,
  writeDurably,
} from '../../../base/core/index.ts';
import { ApiClient, ApiError, Deadline, retryDelay } from './api.ts';
import { type Collection, type Kind, Objects } from './collection.ts';
import { Follower } from './follower.ts';
import { readKubeconfig } from './kubeconfig.ts';

/** The interval of pings. A watch cannot detect a lost connection, because it is also silent when nothing changes. */
const PING_MS = 5_000;
/** The pause between two writes of a copy, as a multiple of the time that the last one took. */
const WRITE_PAUSE = 10;
/**
 * The delay before a copy is written, so that the change takes effect first. Encoding thousands of objects takes as
 * long as applying it.
 */
const WRITE_DELAY_MS = 5;
/** The version of the format of the copies. A copy with another version is ignored. */
const FORMAT = 1;
/** The number of Events that are kept, which limits memory use while the API server is unreachable. */
const MAX_KEPT = 1_000;
const MAX_MESSAGE = 1_024;

export interface ViewOptions {
  /** The folder for the copies. It must exist. */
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

  /** The API server's IP address and port; undefined if the credentials have a DNS name instead. */
  get server(): { address: string; port: number } | undefined {
    const { hostname = '', port } = this.#api.server ?? {};
    const address = tryAddress(hostname.replaceAll(/[[\]]/g, ''));
    return address === undefined ? undefined : { address, port: Number(port || 443) };
  }

  /** Posts a warning about an object, once. */
  event(object: ObjectReference, reason: string, message: string): void {
    if (this.#events.add(object, reason, message)) this.#sending?.wake();
  }

  /** Returns the JSON of the response. PATCH sends a merge patch. Rejects with ApiError, or if the server is unreachable. */
  request(method: string, path: string, body?: object): Promise<unknown> {
    return this.#api.request(method, path, body);
  }

  /** Starts to follow the API server. */
  start(): void {
    const { supervisor } = this.#options;
    const send = (signal: AbortSignal): Promise<number | void> =>
      this.#events.send(signal).catch((error: unknown) => retryDelay(error, PING_MS));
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
      if (watched.isSaved)
        watched.nextWrite = Math.max(watched.nextWrite, performance.now() + WRITE_DELAY_MS);
      watched.isSaved = false;
      watched.saving?.wake();
    });
    this.#watched.set(kind.name, watched);
    return watched;
  }

  /** Writes the copy on disk if it is outdated. Resolves to a delay if the write has to wait. */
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

  /**
   * Checks that the server is reachable; any response counts. Without one, closes the connections, so that the watches
   * restart.
   */
  async #ping(stop: AbortSignal): Promise<void> {
    const limit = new Deadline(PING_MS, stop);
    const error = await this.#api.request('GET', '/version', undefined, limit.signal).then(
      () => undefined,
      (reason: unknown) => (reason instanceof ApiError ? undefined : reason),
    );
    limit.clear();
    if (error !== undefined) this.#api.disconnect();
    for (const { follower, copy, isSaved } of this.#watched.values()) {
      if (error !== undefined) follower.problem = describeError(error);
      if (follower.problem !== undefined) continue;
      follower.seenAt = Date.now();
      if (isSaved) copy.touch();
    }
  }
}

/** Keeps the objects of one kind in a file, for a start without the API server. */
export class DiskCopy<T> {
  readonly #path: string;
  readonly #log: Log;

  constructor(path: string, log: Log) {
    this.#path = path;
    this.#log = log;
  }

  /** Returns the objects, and when they were last known to be current; undefined if there is no usable copy. */
  read(): { objects: [string, T][]; seenAt: number } | undefined {
    try {
      const { format, objects } = JSON.parse(readFileSync(this.#path, 'utf8')) as {
        format: number;
        objects: [string, T][];
      };
      if (format !== FORMAT || !Array.isArray(objects)) throw new Error('it has another format');
      return { objects, seenAt: statSync(this.#path).mtimeMs };
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'ENOENT')
        this.#log.warn('cannot read the copy of objects', { file: this.#path, reason: describeError(error) });
      return undefined;
    }
  }

  write(objects: Iterable<[string, T]>): Promise<void> {
    return writeDurably(this.#path, JSON.stringify({ format: FORMAT, objects: [...objects] }), 0o600);
  }

  /** Notes that the copy is current, by setting the file's modification time. Only the reported age depends on it. */
  touch(): void {
    try {
      utimesSync(this.#path, new Date(), new Date());
    } catch {
      // the next write reports the problem
    }
  }
}

export interface ObjectReference {
  apiVersion: string;
  kind: string;
  namespace?: string | undefined;
  name: string;
  uid: string;
}

/** Reports problems with objects to their authors, as Kubernetes Events. */
export class Events {
  readonly #api: Pick<ApiClient, 'request'>;
  readonly #host: string | undefined;
  /** The Events that are not sent yet, by name. */
  readonly #waiting = new Map<string, { namespace: string; event: object }>();
  readonly #sent = new Set<string>();

  constructor(api: Pick<ApiClient, 'request'>, host: string | undefined) {
    this.#api = api;
    this.#host = host;
  }

  /**
   * Queues a warning, and returns whether it is new. It has the same name on all nodes, so the server keeps only the
   * first node's Event.
   */
  add(involvedObject: ObjectReference, reason: string, message: string): boolean {
    const { uid, namespace = 'default' } = involvedObject;
    const hash = createHash('sha256').update(`${uid} ${reason} ${message}`).digest('hex').slice(0, 16);
    const name = `weir.${hash}`;
    if (this.#sent.has(name) || this.#waiting.has(name) || this.#waiting.size >= MAX_KEPT) return false;
    const time = new Date().toISOString().replace(/\.\d+/, '');
    const event = {
      metadata: { name },
      type: 'Warning',
      involvedObject,
      reason,
      message: message.slice(0, MAX_MESSAGE),
      source: { component: 'weir', host: this.#host },
      firstTimestamp: time,
      lastTimestamp: time,
      count: 1,
    };
    this.#waiting.set(name, { namespace, event });
    return true;
  }

  /**
   * Sends the queued Events. Rejects if the server is unavailable. A refused Event is dropped: `weir status` has the
   * same message.
   */
  async send(signal: AbortSignal): Promise<void> {
    for (const [name, { namespace, event }] of this.#waiting) {
      await this.#api
        .request('POST', `/api/v1/namespaces/${namespace}/events`, event, signal)
        .catch((error: unknown) => {
          if (!(error instanceof ApiError) || error.status >= 429) throw error;
        });
      this.#waiting.delete(name);
      if (this.#sent.size >= MAX_KEPT) this.#sent.clear();
      this.#sent.add(name);
    }
  }
}
