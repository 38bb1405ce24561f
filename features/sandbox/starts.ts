/**
 * Records when the latest container of each name first started. Docker forgets a removed container, but `weir report`
 * needs that time to leave out the flows of an earlier container with the same name.
 */
import type { api } from '../../base/core/index.ts';

const MAX_NAMES = 5_000;

export class Starts {
  /** The starts by container name, the oldest first. `at` is undefined for a container that is older than the agent. */
  readonly #byName = new Map<string, { containerId: string; at: Date | undefined }>();

  add(
    { containerId, containerName }: { containerId: string; containerName: string },
    isRestored: boolean,
  ): void {
    if (this.#byName.get(containerName)?.containerId === containerId) return;
    this.#byName.delete(containerName);
    this.#byName.set(containerName, { containerId, at: isRestored ? undefined : new Date() });
    if (this.#byName.size > MAX_NAMES) this.#byName.delete(this.#byName.keys().next().value!);
  }

  list(): api.ContainerStart[] {
    return [...this.#byName].flatMap(([container, { at }]) =>
      at ? { container, startedAt: at.toISOString() } : [],
    );
  }
}
