/** Watches the containers that use the network of a pod or of another container. Podman starts them without a call. */
import { type api, describeError } from '../../base/index.ts';
import type { Endpoints } from '../../endpoint/index.ts';
import type { AttachmentTable } from '../attachments/table.ts';
import { PodmanStore } from './store.ts';
import { idleLabels } from './workload.ts';

export interface PodmanGuestsOptions {
  attachmentTable: Pick<AttachmentTable, 'all'>;
  endpoints: Pick<Endpoints, 'containers'>;
}

export class PodmanGuests {
  readonly #options: PodmanGuestsOptions;
  #problems: string[] = [];

  constructor(options: PodmanGuestsOptions) {
    this.#options = options;
  }

  /** Never rejects. */
  async check(): Promise<void> {
    const { attachmentTable, endpoints } = this.#options;
    const stores = new Map(attachmentTable.all().map(({ owner, store }) => [owner, store]));
    const problems = new Set<string>();
    for (const container of endpoints.containers()) {
      const store = stores.get(container.id);
      if (store === undefined) continue;
      const found = await idleLabels(new PodmanStore(store), container).catch((error: unknown) => [
        `cannot check the labels of the containers in pods: ${describeError(error)}`,
      ]);
      for (const problem of found) problems.add(problem);
    }
    this.#problems = [...problems];
  }

  /** Returns undefined if the last check has found nothing. */
  status(): api.Component | undefined {
    const [first, ...others] = this.#problems;
    if (first === undefined) return undefined;
    return { state: 'warning', message: first + (others.length > 0 ? ` (and ${others.length} more)` : '') };
  }
}
