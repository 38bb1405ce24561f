/**
 * A user may give a Podman container labels with weir's rules, but start it on a network that is not weir's, where they
 * are not enforced. To warn about that, `weir status` needs the running containers that weir has not connected. This
 * file lists them from Podman's databases, the "stores". A host can have several, as with `podman --root`.
 */
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { RunningWorkload } from '../../../network/endpoint/index.ts';
import type { AttachmentTable } from '../attachments/table.ts';
import { DEFAULT_STORE, SQLITE } from './find-store.ts';
import { PODMAN } from './networks.ts';
import { configuredFolders, PodmanStore } from './store.ts';
import { allLabels } from './workload.ts';

export class PodmanContainers {
  readonly #attachments: Pick<AttachmentTable, 'all'>;
  readonly #storePaths = new Set([DEFAULT_STORE]);
  /** A cache by container ID and process ID. Labels do not change, and each database row has about 20 KB. */
  #cache = new Map<string, RunningWorkload>();

  constructor(attachments: Pick<AttachmentTable, 'all'>) {
    this.#attachments = attachments;
  }

  addStore(path: string): void {
    this.#storePaths.add(path);
  }

  /** Returns the paths of the databases that exist. */
  stores(): string[] {
    for (const { runtime, store } of this.#attachments.all())
      if (runtime === PODMAN && store) this.addStore(store);
    const configured = configuredFolders().map((folder) => join(folder, SQLITE));
    return [...new Set([...this.#storePaths, ...configured])].filter((path) => existsSync(path));
  }

  /** Returns the running containers that have no endpoint of their own. Rejects if a database cannot be read. */
  async unconnected(): Promise<RunningWorkload[]> {
    const connected = new Set(this.#attachments.all().map(({ owner }) => owner));
    const found = new Map<string, RunningWorkload>();
    for (const store of this.stores().map((path) => new PodmanStore(path)))
      for (const { id, pid, monitor } of (await store.running()).filter((each) => !connected.has(each.id))) {
        const key = `${id} ${pid}`;
        const container = this.#cache.get(key) ?? (isMonitorOf(monitor, id) && (await read(store, id, pid)));
        if (container) found.set(key, container);
      }
    this.#cache = found;
    return [...found.values()];
  }
}

/** Resolves to undefined for a container that has just been removed. */
function read(store: PodmanStore, id: string, pid: number): Promise<RunningWorkload | undefined> {
  return store
    .container(id)
    .then(async (stored) => ({ id, pid, ...(await allLabels(store, stored)) }))
    .catch(async (error: unknown) => ((await store.has(id)) ? Promise.reject(error) : undefined));
}

/**
 * Returns whether a process is the container's conmon, the monitor that Podman runs beside each container. After a
 * reboot, the database has old process IDs until Podman runs again.
 */
function isMonitorOf(pid: number, id: string): boolean {
  try {
    return readFileSync(`/proc/${pid}/cmdline`, 'utf8').includes(id);
  } catch {
    return false;
  }
}
