/** Lists Podman's running containers, also if none of them has ever been on a weir network. */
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
  readonly #seen = new Set([DEFAULT_STORE]);
  /** By ID and process. Labels do not change, and a row has some 20 KB. */
  #known = new Map<string, RunningWorkload>();

  constructor(attachments: Pick<AttachmentTable, 'all'>) {
    this.#attachments = attachments;
  }

  addStore(path: string): void {
    this.#seen.add(path);
  }

  /** Returns the paths of the databases that exist. */
  stores(): string[] {
    for (const { runtime, store } of this.#attachments.all())
      if (runtime === PODMAN && store) this.addStore(store);
    const configured = configuredFolders().map((folder) => join(folder, SQLITE));
    return [...new Set([...this.#seen, ...configured])].filter((path) => existsSync(path));
  }

  /** Returns those without an endpoint of their own. Rejects if a database cannot be read. */
  async unconnected(): Promise<RunningWorkload[]> {
    const connected = new Set(this.#attachments.all().map(({ owner }) => owner));
    const found = new Map<string, RunningWorkload>();
    for (const store of this.stores().map((path) => new PodmanStore(path)))
      for (const { id, pid, monitor } of (await store.running()).filter((each) => !connected.has(each.id))) {
        const key = `${id} ${pid}`;
        const container = this.#known.get(key) ?? (isMonitorOf(monitor, id) && (await read(store, id, pid)));
        if (container) found.set(key, container);
      }
    this.#known = found;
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

/** After a reboot, the database has the processes of the last boot until Podman runs again. */
function isMonitorOf(pid: number, id: string): boolean {
  try {
    return readFileSync(`/proc/${pid}/cmdline`, 'utf8').includes(id);
  } catch {
    return false;
  }
}
