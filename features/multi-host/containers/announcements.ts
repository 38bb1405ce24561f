/**
 * Delays the start of a container on a cluster-wide network until the other hosts can reach it, so that its first
 * connection succeeds.
 *
 * The host publishes the container, and waits until the other hosts confirm that revision of the shared store. It waits
 * for at most 200 ms. A host that misses this limit is "late": later starts do not wait for it until it has caught up.
 * The same applies to the shared store itself.
 *
 * For example, a container is published at revision 812. Host b confirms 812 in time, but c does not. The container
 * starts after 200 ms, and the next one waits only for b. When `review` sees that c has confirmed 812, starts wait for
 * c again.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { describeError, monotonicClock } from '../../../base/core/index.ts';
import type { Log } from '../../../base/core/index.ts';
import type { Confirmations } from '../../../cluster/index.ts';

const TIMEOUT_MS = 200;

export interface AnnouncementsOptions {
  /** Publishes the containers of this host. Returns the revision of the shared store that has them. */
  publish: () => Promise<number>;
  /** Resolves when this host has received the changes of the shared store up to a revision, or on timeout. */
  followed: (revision: number, timeoutMs: number) => Promise<void>;
  confirmations: Pick<Confirmations, 'wait' | 'read'>;
  /** Returns the other hosts that run and have containers on networks of the cluster. */
  hosts: () => readonly string[];
  log: Log;
}

export class Announcements {
  readonly #options: AnnouncementsOptions;
  /** The hosts that have not confirmed a start in time, each with the revision that it has missed. */
  readonly #late = new Map<string, number>();
  #isStoreLate = false;
  #unconfirmed = 0;

  constructor(options: AnnouncementsOptions) {
    this.#options = options;
  }

  /** Number of starts that continued before all hosts could reach the container. */
  get unconfirmed(): number {
    return this.#unconfirmed;
  }

  /** Whether the shared store has failed to store a container in time. */
  get isStoreLate(): boolean {
    return this.#isStoreLate;
  }

  /** Whether the store or any host is late, so that `review` must be called. */
  get isAnyLate(): boolean {
    return this.#isStoreLate || this.#late.size > 0;
  }

  isLate(host: string): boolean {
    return this.#late.has(host);
  }

  /** Why containers start before other hosts can reach them. */
  get problems(): string[] {
    return [...this.#late.keys()].map(
      (host) => `host ${host} does not confirm new containers: their first connections to it can fail`,
    );
  }

  /** Publishes the containers of this host, and waits until the other hosts can reach them. Never rejects. */
  async announce(): Promise<void> {
    const { publish, log } = this.#options;
    const published = publish().catch((error: unknown) => {
      log.debug('cannot publish a container yet', { reason: describeError(error) });
      return undefined;
    });
    const isConfirmed = !this.#isStoreLate && (await this.#confirm(published));
    if (!isConfirmed || this.#late.size > 0) this.#unconfirmed++;
  }

  /**
   * Waits for the write, and then for the hosts that are not late. Returns whether all of that took less than the
   * timeout.
   */
  async #confirm(published: Promise<number | undefined>): Promise<boolean> {
    const { followed, confirmations, hosts, log } = this.#options;
    const end = monotonicClock.now() + TIMEOUT_MS;
    const remainingMs = (): number => Math.max(0, end - monotonicClock.now());
    const revision = await Promise.race([published, sleep(TIMEOUT_MS, undefined, { ref: false })]);
    if (revision === undefined) {
      this.#isStoreLate = true;
      log.warn('the shared store does not answer: containers are sent to the other hosts directly');
      return false;
    }
    await followed(revision, remainingMs());
    const missing = await confirmations.wait('containers', revision, {
      hosts: () => hosts().filter((host) => !this.#late.has(host)),
      timeoutMs: remainingMs(),
    });
    for (const host of missing) {
      if (!this.#late.has(host))
        log.warn('containers start before another host can reach them: it does not answer', { host });
      this.#late.set(host, revision);
    }
    return missing.length === 0;
  }

  /**
   * Ends the late state of hosts that have caught up or are gone, and that of the shared store if it answers. Rejects
   * if the shared store is not reachable.
   */
  async review(): Promise<void> {
    const { publish, confirmations, hosts, log } = this.#options;
    if (this.#isStoreLate) await publish();
    this.#isStoreLate = false;
    const present = this.#late.size > 0 ? hosts() : [];
    for (const host of this.#late.keys()) if (!present.includes(host)) this.#late.delete(host);
    if (this.#late.size === 0) return;
    const known = await confirmations.read();
    for (const [host, revision] of this.#late)
      if ((known.get(host)?.containers ?? 0) >= revision) {
        this.#late.delete(host);
        log.info('another host confirms new containers again', { host });
      }
  }
}
