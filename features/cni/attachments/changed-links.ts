/**
 * A container of containerd or Podman can end without its runtime telling weir, which must then release its address and
 * ports. The sign is that the container's veth pair disappears. This file collects the names of the host's network
 * interfaces (links) that have changed, so that the clean-up (`Attachments.collect`) need not check every container
 * after each change.
 */
import { monotonicClock } from '../../../base/core/index.ts';

export class ChangedLinks {
  readonly #everyMs: number;
  /** The names of the changed links; undefined if any link may have changed. */
  #names: Set<string> | undefined;
  /** When all links were last checked, in monotonic milliseconds. */
  #lastFullCheckAt = -Infinity;

  /** All links are checked at least every `everyMs`, because notifications can be lost. */
  constructor(everyMs: number) {
    this.#everyMs = everyMs;
  }

  /** Records a change of these links. Without names, any link may have changed. */
  note(names?: readonly string[]): void {
    if (names === undefined) this.#names = undefined;
    else for (const name of names) this.#names?.add(name);
  }

  /**
   * Calls `search` with the links that have changed since the last call, or with undefined for all links. If it
   * rejects, the next call covers all links.
   */
  async handle(search: (names?: ReadonlySet<string>) => Promise<void>): Promise<void> {
    const now = monotonicClock.now();
    const names = now - this.#lastFullCheckAt < this.#everyMs ? this.#names : undefined;
    this.#names = new Set();
    if (names === undefined) this.#lastFullCheckAt = now;
    try {
      await search(names);
    } catch (error) {
      this.note();
      throw error;
    }
  }
}
