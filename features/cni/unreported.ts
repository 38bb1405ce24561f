/**
 * Podman and nerdctl do two things without calling weir's network plugin: they rename containers, and they start
 * guests. So the agent polls these runtimes through this file. It applies the new names. And it warns in `weir status`
 * about a guest's weir labels that have no effect, because the guest has no interface of its own. A guest's rules do
 * apply (guest-sync.ts).
 */
import { type api, describeError } from '../../base/core/index.ts';
import type { Container, Endpoints } from '../../network/endpoint/index.ts';
import type { Changes } from './attachments/contract.ts';
import type { AttachmentTable } from './attachments/table.ts';
import { changesInContainerd } from './containerd/changes.ts';
import { withContainerd } from './containerd/connect.ts';
import { changesInPodman } from './podman/changes.ts';
import { PodmanStore } from './podman/store.ts';

/** Reads the changes, by runtime. `store` is the path of Podman's database or of containerd's socket. */
const SOURCES: Record<string, (store: string, containers: Container[]) => Promise<Changes>> = {
  podman: (path, containers) => changesInPodman(new PodmanStore(path), containers),
  containerd: (socket, containers) =>
    withContainerd(socket, (client) => changesInContainerd(client, containers)),
};

export interface UnreportedOptions {
  attachmentTable: Pick<AttachmentTable, 'withStore'>;
  endpoints: Pick<Endpoints, 'containers' | 'rename'>;
}

export class Unreported {
  readonly #options: UnreportedOptions;
  readonly #problems = new Map<string, string[]>();

  constructor(options: UnreportedOptions) {
    this.#options = options;
  }

  /** Applies new names, and records the problems for `status`. Never rejects. */
  async check(): Promise<void> {
    for (const runtime of Object.keys(SOURCES)) {
      const records = this.#options.attachmentTable
        .withStore()
        .filter((record) => record.runtime === runtime);
      const problems: string[] = [];
      for (const store of new Set(records.flatMap((record) => record.store ?? []))) {
        const ids = new Set(records.flatMap((record) => (record.store === store ? record.owner : [])));
        problems.push(...(await this.#checkStore(runtime, store, ids)));
      }
      this.#problems.set(runtime, problems);
    }
  }

  /** Returns undefined if the last check has found nothing. */
  status(runtime: string): api.Component | undefined {
    const [first, ...others] = this.#problems.get(runtime) ?? [];
    if (first === undefined) return undefined;
    return { state: 'warning', message: first + (others.length > 0 ? ` (and ${others.length} more)` : '') };
  }

  /** Applies the renames of the containers `ids` in one database or socket, and returns the warnings. */
  async #checkStore(runtime: string, store: string, ids: ReadonlySet<string>): Promise<string[]> {
    const { endpoints } = this.#options;
    const containers = new Map(
      endpoints.containers().flatMap((each) => (ids.has(each.id) ? [[each.id, each]] : [])),
    );
    try {
      const { renamed, idleLabels } = await SOURCES[runtime]!(store, [...containers.values()]);
      for (const [id, name] of renamed) await endpoints.rename(id, name);
      return idleLabels.map(
        ({ key, guest, owner }) =>
          `the label ${key} of ${guest} has no effect, as it uses the network of ${owner}`,
      );
    } catch (error) {
      return [`cannot follow the names and labels of containers: ${describeError(error)}`];
    }
  }
}
