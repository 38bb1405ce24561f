/**
 * Chooses which containers to check in each update of their DNS setup, and when the next update is due.
 *
 * docker-dns.ts runs these updates, which decide whether weir or Docker answers a container's DNS queries. Docker
 * reports parts of a change late, so updates repeat for a while after it: one container's start causes about a dozen.
 * To keep them cheap, these check only that container. All containers are checked after a change that can concern any
 * of them, such as a new policy, and otherwise every ten seconds.
 *
 * A `sandbox` is a network namespace here, as in Docker's API.
 */
import { monotonicClock } from '../../base/core/index.ts';
import type { Endpoint } from '../../network/datapath/index.ts';

/** The time between updates after a change. An error in one container must not delay others for longer. */
export const UPDATE_MS = 1000;
/** How long the frequent updates continue after a change, and the time between updates from then on. */
const QUIET_MS = 10_000;

interface Due {
  due: readonly Endpoint[];
  isAll: boolean;
}

export interface ScopeEndpoints {
  list(): Endpoint[];
  /** Returns the endpoints in these network namespaces, in the order of `list`. */
  within(sandboxes: string[]): Endpoint[];
  sandboxOf(endpoint: Endpoint): string | undefined;
}

export class ReviewScope {
  readonly #endpoints: ScopeEndpoints;
  /** The endpoints that have changed since the last update, as when weir has learned their container and its labels. */
  readonly #changed: Set<Endpoint>;
  /** The time of the last change of a container, by its network namespace. */
  readonly #recent = new Map<string, number>();
  #changedAt = -Infinity;
  #allCheckedAt = -Infinity;

  constructor(endpoints: ScopeEndpoints) {
    this.#endpoints = endpoints;
    this.#changed = new Set(endpoints.list());
  }

  /** Whether nothing has changed for some time, and no container waits for anything. */
  get isQuiet(): boolean {
    return this.#recent.size === 0 && !this.#hasChangedRecently;
  }

  /** The time until the next update. */
  get pauseMs(): number {
    return this.isQuiet ? QUIET_MS : UPDATE_MS;
  }

  get #hasChangedRecently(): boolean {
    return monotonicClock.now() <= this.#changedAt + QUIET_MS;
  }

  /** Makes the next update check all containers. */
  noteChange(): void {
    this.noteSlowChange();
    this.#allCheckedAt = -Infinity;
  }

  /** Makes an update check all containers within a second. */
  noteSlowChange(): void {
    this.#changedAt = monotonicClock.now();
  }

  /** Makes the updates of the next ten seconds check this container. */
  noteContainer(sandbox: string): void {
    this.#recent.set(sandbox, monotonicClock.now());
  }

  /** Makes the next update call `noteContainer` for the container of this endpoint. */
  noteEndpoint(endpoint: Endpoint): void {
    this.#changed.add(endpoint);
  }

  /**
   * Returns the endpoints that the update which begins now has to check. They include all endpoints of each of their
   * containers.
   */
  next(): Due {
    const now = monotonicClock.now();
    for (const endpoint of this.#changed) {
      const sandbox = this.#endpoints.sandboxOf(endpoint);
      if (sandbox !== undefined) this.noteContainer(sandbox);
    }
    this.#changed.clear();
    for (const [sandbox, time] of this.#recent) if (now > time + QUIET_MS) this.#recent.delete(sandbox);
    // The factor allows for a timer that fires a little early.
    if (now - this.#allCheckedAt > 0.9 * (this.#hasChangedRecently ? UPDATE_MS : QUIET_MS)) {
      this.#allCheckedAt = now;
      return { due: this.#endpoints.list(), isAll: true };
    }
    return { due: this.#endpoints.within([...this.#recent.keys()]), isAll: false };
  }
}
