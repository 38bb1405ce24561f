/**
 * With Podman and nerdctl, a container can use the network namespace of a pod or of another container
 * (`--network container:NAME`). Its runtime does not call weir's network plugin for such a guest, so the rules in its
 * labels would go unnoticed. This file therefore watches and polls each runtime's "store", which is Podman's database
 * or containerd's socket. It passes the guests that it finds there to network/endpoint/guests.ts, which applies their
 * rules.
 */
import { watch } from 'node:fs';
import { KeyedLock, type Supervisor, type Task } from '../../base/core/index.ts';
import type { Container, Endpoints, Guests, ListedGuest } from '../../network/endpoint/index.ts';
import type { AttachmentTable } from './attachments/table.ts';
import { guestsInContainerd } from './containerd/changes.ts';
import { watchContainerd, withContainerd } from './containerd/connect.ts';
import { PodmanStore } from './podman/store.ts';

/** The polling interval, for stores that cannot be watched. */
const PERIOD_MS = 10_000;

interface Watcher {
  close(): void;
}

interface Source {
  list(store: string, connected: readonly Container[]): Promise<ListedGuest[]>;
  watch(store: string, onChange: () => void, onEnd: () => void): Promise<Watcher>;
}

const SOURCES: Partial<Record<string, Source>> = {
  podman: {
    list: (path) => new PodmanStore(path).guests(),
    watch: async (path, onChange, onEnd) => watch(path, onChange).on('error', onEnd),
  },
  containerd: {
    list: (socket, connected) => withContainerd(socket, (client) => guestsInContainerd(client, connected)),
    watch: watchContainerd,
  },
};

export interface GuestSyncOptions {
  attachmentTable: Pick<AttachmentTable, 'withStore'>;
  endpoints: Pick<Endpoints, 'containers'>;
  guests: Pick<Guests, 'replace'>;
  supervisor: Supervisor;
}

export class GuestSync {
  readonly #options: GuestSyncOptions;
  /** The watchers, by the path of their store. */
  readonly #watchers = new Map<string, Watcher>();
  readonly #runs = new KeyedLock();
  #task: Task | undefined;

  constructor(options: GuestSyncOptions) {
    this.#options = options;
  }

  /** Starts a sync. Call it at the agent's start, and when a container has got an interface. */
  wake(): void {
    if (this.#task !== undefined) return this.#task.wake();
    if (this.#stores().size === 0) return;
    this.#task = this.#options.supervisor.start({
      name: 'apply the rules of containers that use the network of a pod or of another container',
      everyMs: PERIOD_MS,
      maxRetryMs: PERIOD_MS,
      // rules depend on this task, so `weir status` reports a lasting error as a failure
      isVital: true,
      run: () => this.sync(),
    });
  }

  /** Resolves when the rules of all guests are in force. */
  sync(): Promise<void> {
    return this.#runs.run('', () => this.#syncAllStores());
  }

  async stop(): Promise<void> {
    await this.#task?.stop();
    for (const store of this.#watchers.keys()) this.#unwatch(store);
  }

  /** Returns the stores that have connected containers. */
  #stores(): Map<string, Source> {
    const stores = new Map<string, Source>();
    for (const { runtime, store } of this.#options.attachmentTable.withStore()) {
      const source = SOURCES[runtime];
      if (source !== undefined && store !== undefined) stores.set(store, source);
    }
    return stores;
  }

  /** Reads the guests of all stores. A store that fails does not hold up the others. */
  async #syncAllStores(): Promise<void> {
    const stores = this.#stores();
    for (const store of this.#watchers.keys()) if (!stores.has(store)) this.#unwatch(store);
    const results = await Promise.allSettled(
      [...stores].map(([store, source]) => this.#syncStore(store, source)),
    );
    for (const result of results) if (result.status === 'rejected') throw result.reason;
  }

  async #syncStore(store: string, source: Source): Promise<void> {
    const { guests, endpoints } = this.#options;
    if (!this.#watchers.has(store))
      await source
        .watch(
          store,
          () => this.wake(),
          () => this.#unwatch(store),
        )
        .then(
          (watcher) => this.#watchers.set(store, watcher),
          () => {}, // a host can run out of inotify watches
        );
    await guests.replace(encodeURIComponent(store), await source.list(store, endpoints.containers()));
  }

  #unwatch(store: string): void {
    this.#watchers.get(store)?.close();
    this.#watchers.delete(store);
  }
}
